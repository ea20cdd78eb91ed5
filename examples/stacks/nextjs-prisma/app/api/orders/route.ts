import { prismaTransaction } from 'quorate/sql/prisma';
import { prisma } from '@/lib/db';
import { fulfil } from '@/lib/fulfil';
import { shop } from '@/lib/shop';

/** The order, its event and its saga are committed together. */
export async function POST(request: Request): Promise<Response> {
  const { item } = (await request.json()) as { item?: unknown };
  if (typeof item !== 'string') return Response.json({ error: 'item must be text' }, { status: 400 });
  const q = await shop.get();
  const order = await prisma.$transaction(async (client) => {
    const { id } = await client.order.create({ data: { item } });
    const tx = prismaTransaction(client);
    await q.outbox.publish(tx, { topic: 'order.placed', payload: { id, item } });
    await q.coordinator.begin(fulfil, { input: id, tx });
    return { id };
  });
  return Response.json(order, { status: 201 });
}
