import { defineSaga } from 'quorate';
import { prisma } from './db';

const setStatus = async (id: number, status: string): Promise<void> => {
  await prisma.order.update({ where: { id }, data: { status } });
};

export const fulfil = defineSaga('fulfil', async (s, id: number) => {
  await s.step('reserve', {
    run: () => setStatus(id, 'reserved'),
    compensate: () => setStatus(id, 'cancelled'),
  });
  await s.step('ship', { run: () => setStatus(id, 'shipped'), pivot: true });
});
