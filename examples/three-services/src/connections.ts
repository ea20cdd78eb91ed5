// The settings and connections of one service.
import { Redis } from 'ioredis';
import { Pool } from 'pg';
import { z } from 'zod';

export const env = z
  .object({
    PORT: z.coerce.number(),
    DATABASE_URL: z.string(),
    REDIS_URL: z.string(),
    CALL_SECRET: z.string(),
  })
  .parse(process.env);
export const pool = new Pool({ connectionString: env.DATABASE_URL, connectionTimeoutMillis: 20_000 });
export const redis = new Redis(env.REDIS_URL);

export async function disconnect(): Promise<void> {
  await Promise.all([pool.end(), redis.quit()]);
}
