import { Test } from '@nestjs/testing';
import { sleep, systemRuntime } from 'quorate/runtime';
import { AppModule, Orders } from './app.module.js';

it('sends a mail about an order', async () => {
  const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
  await app.init();
  const orders = app.get(Orders);
  await orders.place('lamp');
  while (orders.mails().length === 0) await sleep(systemRuntime, 20);
  await app.close();
  expect(orders.mails()).toEqual(['lamp']);
}, 120_000);
