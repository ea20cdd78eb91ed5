import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { DataPointType, type MetricData } from '@opentelemetry/sdk-metrics';
import { QuorateInstrumentation } from '@quorate/opentelemetry';
import { beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { busyDay } from './busy-day.js';
import { Recorder } from './recorder.js';

const read = (path: string): string => readFileSync(join(import.meta.dirname, '..', path), 'utf8');
const dashboard = JSON.parse(read('grafana/quorate.json')) as {
  panels: { title: string; targets?: { expr: string; legendFormat: string }[] }[];
};
const alerts = parse(read('prometheus/alerts.yml')) as {
  groups: { rules: { alert: string; expr: string; annotations: object }[] }[];
};
const queries = [
  ...dashboard.panels.flatMap(({ title, targets = [] }) =>
    targets.map(({ expr, legendFormat }) => [`the panel "${title}"`, expr, legendFormat] as const),
  ),
  ...alerts.groups
    .flatMap(({ rules }) => rules)
    .map(
      ({ alert, expr, annotations }) => [`the alert ${alert}`, expr, JSON.stringify(annotations)] as const,
    ),
];

/** The labels of each series that was emitted, by its name in Prometheus. */
const emitted = new Map<string, string[]>();
let health: unknown[] = [];

/** Follows OpenTelemetry's specification, "Prometheus and OpenMetrics Compatibility". */
function seriesOf(metric: MetricData): [name: string, labels: string[]] {
  const plain = (name: string): string => name.replaceAll('.', '_');
  const { descriptor, dataPoints } = metric;
  const unit = { s: '_seconds', By: '_bytes', '1': '_ratio' }[descriptor.unit] ?? '';
  const isHistogram = metric.dataPointType === DataPointType.HISTOGRAM;
  const isCounter = metric.dataPointType === DataPointType.SUM && metric.isMonotonic;
  const own = dataPoints.flatMap(({ attributes }) => Object.keys(attributes).map(plain));
  return [
    `${plain(descriptor.name)}${unit}${isHistogram ? '_bucket' : isCounter ? '_total' : ''}`,
    ['job', 'instance', ...(isHistogram ? ['le'] : []), ...own],
  ];
}

beforeAll(async () => {
  await using recorder = new Recorder();
  const cleanUps: (() => unknown)[] = [];
  const instrumentation = new QuorateInstrumentation();
  instrumentation.setMeterProvider(recorder.meters);
  try {
    await busyDay(instrumentation, (cleanUp) => void cleanUps.push(cleanUp));
    for (const metric of await recorder.metrics())
      if (metric.dataPoints.length > 0) emitted.set(...seriesOf(metric));
    health = (await recorder.metric('quorate.health')).map(({ attributes, value }) => [attributes, value]);
  } finally {
    instrumentation.disable();
    for (const cleanUp of cleanUps) await cleanUp();
  }
}, 120_000);

it.each(queries)('%s asks for metrics and labels that are emitted', (_, expr, texts) => {
  const kept = [...expr.matchAll(/\bby \(([^)]*)\)/g)].flatMap(([, list = '']) => list.split(', '));
  const metrics = expr.replaceAll(/\bby \([^)]*\)/g, '').match(/\bquorate_\w+/g) ?? [];
  expect(metrics).not.toEqual([]);
  for (const metric of metrics) {
    expect([...emitted.keys()]).toContain(metric);
    expect(emitted.get(metric)).toEqual(expect.arrayContaining(kept));
  }
  const shown = [...texts.matchAll(/\{\{ ?(?:\$labels\.)?(\w+) ?\}\}/g)].map(([, label]) => label);
  expect(kept).toEqual(expect.arrayContaining(shown));
});

it('the health of a closed relay is 2, and a part that is not made yet has none', () => {
  expect(health).toEqual([[{ 'quorate.part': 'relay' }, 2]]);
});
