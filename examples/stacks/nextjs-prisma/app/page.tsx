import type { ReactNode } from 'react';
import { shop } from '@/lib/shop';

export const dynamic = 'force-dynamic';

export default async function Page(): Promise<ReactNode> {
  const q = await shop.get();
  const { pending } = await q.outbox.status(q.db);
  return <p>{`Events that wait: ${pending}`}</p>;
}
