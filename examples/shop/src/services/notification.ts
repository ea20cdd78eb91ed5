import { consumerPanel } from '@quorate/inspector/consumers';
import { createInbox, inboxSchema } from '@quorate/outbox-and-event-sync';
import { migrate } from '@quorate/sql';
import { fromJson, toJson } from '@quorate/transport';
import { Type } from 'typebox';
import { formatCents } from '../catalogue.ts';
import { OrderConfirmed } from '../lib/contracts.ts';
import { offer } from '../lib/admin.ts';
import { backlogOf, openBroker } from '../lib/servers.ts';
import { runService } from '../lib/service.ts';
import { sql } from '../sql.ts';

await runService('notification', 'What customers were told.', async (service) => {
  const { db, http, transport } = service;
  const dialect = db.dialect === 'mysql' ? '.mysql' : '';
  await migrate(db, {
    name: 'notification',
    migrations: [
      {
        id: 1,
        name: 'notifications',
        sql: { postgres: sql('notification-schema'), mysql: sql('notification-schema.mysql') },
      },
    ],
  });
  await migrate(db, inboxSchema);
  const inbox = createInbox({ consumer: 'notification' });

  // The relay sends a message again until it has an answer. The inbox remembers the message in the transaction
  // that writes the notification: both are there or neither, and the second time nothing happens.
  async function notify({ id, payload: { order, email, total } }: OrderConfirmed): Promise<void> {
    await db.transaction((tx) =>
      inbox.once(tx, id, async () => {
        const text = `Thank you! Your order ${order} over ${formatCents(total)} is on its way.`;
        await tx.query(sql(`notification-insert${dialect}`), [order, id, email, text]);
      }),
    );
  }
  const rabbitmq = await openBroker();
  if (rabbitmq === undefined) {
    transport.respond('order.confirmed', async ({ body }) => {
      await notify(OrderConfirmed.parse(fromJson(body)));
      return toJson('done');
    });
  } else {
    const consumers = consumerPanel(rabbitmq.broker, { backlog: backlogOf });
    await consumers.subscribe(['order.confirmed'], rabbitmq.group, (message) =>
      notify(OrderConfirmed.parse(message)),
    );
    offer('consumers', (request) => consumers.find?.(request.text, request));
    offer('retry', async (id): Promise<undefined> => {
      await consumers.actions?.['retry']?.run(id);
    });
    service.onClose(() => rabbitmq.broker.close());
  }

  const Notification = Type.Object({
    order: Type.String(),
    recipient: Type.String(),
    text: Type.String(),
    sentAt: Type.String({ format: 'date-time' }),
  });
  http.get(
    '/notifications',
    {
      schema: {
        summary: 'The latest notifications',
        querystring: Type.Object({
          order: Type.Optional(Type.String({ maxLength: 255, description: 'Only those about this order' })),
          limit: Type.Integer({ minimum: 1, maximum: 1_000, default: 50 }),
        }),
        response: { 200: Type.Array(Notification) },
      },
    },
    async ({ query: { order = null, limit } }) => {
      const { rows } = await db.query<{ order: string; recipient: string; text: string; sentAt: Date }>(
        sql(`notification-list${dialect}`),
        [order, limit],
      );
      return rows.map((row) => ({ ...row, sentAt: row.sentAt.toISOString() }));
    },
  );
});
