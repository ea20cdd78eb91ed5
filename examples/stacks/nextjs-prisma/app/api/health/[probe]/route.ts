import { shop } from '@/lib/shop';

/** Serves /api/health/live and /api/health/ready. */
export const GET = shop.healthRoute();
