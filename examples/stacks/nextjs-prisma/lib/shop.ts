import { sharedQuorate } from 'quorate';
import { pool, prisma } from './db';
import { fulfil } from './fulfil';

interface Events {
  'order.placed': { id: number; item: string };
}

export const shop = sharedQuorate<Events>('shop', () => ({
  db: pool,
  // Prisma's migrations leave another schema alone.
  schema: 'quorate',
  sagas: [fulfil],
  events: {
    async 'order.placed'({ payload: { id, item } }) {
      // An event may come twice, and the key of the table lets only one mail in.
      await prisma.mail.createMany({
        data: { orderId: id, text: `Thank you for the ${item}` },
        skipDuplicates: true,
      });
    },
  },
}));
