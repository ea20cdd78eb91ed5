import { config } from './config.ts';

async function post(path: string, body: object): Promise<void> {
  const response = await fetch(new URL(path, config.providerUrl), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new Error(`${path} answered ${response.status}`);
}

export const sendMail = (to: string, text: string): Promise<void> => post('/mails', { to, text });

export const chargeCard = (customer: string, cents: number): Promise<void> =>
  post('/charges', { customer, cents });

export const sendReport = (text: string): Promise<void> => post('/reports', { text });
