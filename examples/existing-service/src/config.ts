const { env } = process;

/** The settings of a replica. */
export const config = {
  port: Number(env['PORT'] ?? 3000),
  databaseUrl: env['DATABASE_URL'] ?? 'postgres://localhost/invoices',
  mongoUrl: env['MONGO_URL'] ?? 'mongodb://localhost/invoices?replicaSet=rs0',
  redisUrl: env['REDIS_URL'] ?? 'redis://localhost',
  /** The HTTP API of those who send mails and charge cards. */
  providerUrl: env['PROVIDER_URL'] ?? 'http://localhost:4000',
  /** Signs the webhooks of the payment provider. Without it, all webhooks are refused. */
  webhookSecret: env['WEBHOOK_SECRET'],
  /** When open invoices are reported: every night at three. */
  reportAt: env['REPORT_AT'] ?? '0 3 * * *',
};
