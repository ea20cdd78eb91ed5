/** Next.js calls this when a server starts, and not during a build. Without it, work would wait for the first request. */
export async function register(): Promise<void> {
  if (process.env.NEXT_RUNTIME === 'nodejs') {
    const { shop } = await import('./lib/shop');
    await shop.get();
  }
}
