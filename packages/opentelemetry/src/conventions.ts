/** Returns the name under which an attribute or a metric is reported. */
export type Naming = (name: string) => string;

/**
 * OpenTelemetry's conventions for messaging are in development: names may still change. They are used as they stand if
 * `OTEL_SEMCONV_STABILITY_OPT_IN` lists `messaging`, and else with the prefix `quorate.`, so that nothing that you have built on
 * other names of today changes its meaning. See https://opentelemetry.io/docs/specs/semconv/messaging/.
 */
export function namingOf(env: NodeJS.ProcessEnv): Naming {
  const isStable = hasOptedIn(env, 'messaging');
  return (name) => (isStable || !name.startsWith('messaging.') ? name : `quorate.${name}`);
}

/** Whether `OTEL_SEMCONV_STABILITY_OPT_IN` lists these conventions. */
export function hasOptedIn(env: NodeJS.ProcessEnv, area: 'messaging' | 'database'): boolean {
  const optIn = (env['OTEL_SEMCONV_STABILITY_OPT_IN'] ?? '').split(',').map((one) => one.trim());
  return optIn.includes(area) || optIn.includes(`${area}/dup`);
}
