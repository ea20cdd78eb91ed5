// Sampling of sagas. Their traces have no root span, and the API has no way to ask the SDK's sampler about a given trace id.

/** The share of traces that a parent-based sampler from `OTEL_TRACES_SAMPLER` keeps. Other samplers decide for themselves. */
export function sampleRatioOf(env: NodeJS.ProcessEnv): number {
  const sampler = env['OTEL_TRACES_SAMPLER']?.trim();
  if (sampler === 'parentbased_always_off') return 0;
  const ratio = Number.parseFloat(env['OTEL_TRACES_SAMPLER_ARG'] ?? '');
  // The SDK ignores an invalid argument, too.
  return sampler === 'parentbased_traceidratio' && ratio >= 0 && ratio <= 1 ? ratio : 1;
}

/** Decides by the last 48 bits of the id, so that every process decides alike. */
export function isSampled(traceId: string, ratio: number): boolean {
  return Number.parseInt(traceId.slice(-12), 16) < ratio * 2 ** 48;
}
