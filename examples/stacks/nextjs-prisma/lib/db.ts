import { PrismaPg } from '@prisma/adapter-pg';
import pg from 'pg';
import { PrismaClient } from '@/generated/client';

function connect(): { pool: pg.Pool; prisma: PrismaClient } {
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 20_000 });
  return {
    pool,
    prisma: new PrismaClient({ adapter: new PrismaPg({ connectionString: process.env.DATABASE_URL }) }),
  };
}

// Next.js evaluates this module several times. Neither client connects before its first statement.
const kept = globalThis as { clients?: ReturnType<typeof connect> };
export const { pool, prisma } = (kept.clients ??= connect());
