import { shop } from '@/lib/shop';

const token = process.env.INSPECTOR_TOKEN ?? '';

export const GET = shop.inspectorRoute({ token, enabled: token !== '' });
export const POST = GET;
