// Preloaded into each service: switches the inspector and telemetry on and off, as the benchmark says.
import { context, propagation } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { ExportResultCode, W3CTraceContextPropagator } from '@opentelemetry/core';
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from '@opentelemetry/sdk-metrics';
import { BatchSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { createInspector, eventFeed } from '@quorate/inspector';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { QuorateInstrumentation } from '@quorate/opentelemetry';
import { createCoordinator } from '@quorate/tcc-saga';
import { openDatabase } from '../src/lib/servers.js';

/** `sdk` is what a service with OpenTelemetry pays without us: the context follows every promise. */
export type Observer = 'none' | 'inspector' | 'sdk' | 'telemetry';

/** The answer to a switch: the inspector's address, and totals since the start. */
export interface Reading {
  readonly address: string;
  readonly spans: number;
  readonly cpuUs: number;
}

const { db } = await openDatabase(process.env['SHOP_DATABASE_URL'] ?? '', 1);
let spans = 0;
const processor = new BatchSpanProcessor({
  exporter: {
    export(batch, done) {
      spans += batch.length;
      done({ code: ExportResultCode.SUCCESS });
    },
    shutdown: () => Promise.resolve(),
  },
});
const reader = new PeriodicExportingMetricReader({
  exporter: new InMemoryMetricExporter(AggregationTemporality.DELTA),
});
const instrumentation = new QuorateInstrumentation({ enabled: false });
instrumentation.setTracerProvider(new TracerProvider({ spanProcessors: [processor] }));
instrumentation.setMeterProvider(new MeterProvider({ readers: [reader] }));
propagation.setGlobalPropagator(new W3CTraceContextPropagator());

// An inspector that nobody looks at does nothing but record events. So one serves all phases, and only its recording is switched.
const { start: record, ...feed } = eventFeed();
const inspector = createInspector({
  token: process.env['INSPECTOR_TOKEN'] ?? '',
  panels: [sagaPanel(createCoordinator({ db })), outboxPanel(db), feed],
});
const address = String(await inspector.listen(0));
const contexts = new AsyncLocalStorageContextManager();
let stopRecording: (() => void) | undefined;

async function switchTo(observer: Observer): Promise<void> {
  await processor.forceFlush();
  stopRecording?.();
  instrumentation.disable();
  context.disable();
  stopRecording = observer === 'inspector' ? record?.() : undefined;
  if (observer === 'sdk' || observer === 'telemetry') {
    context.setGlobalContextManager(contexts.enable());
    // Node begins to follow promises at the first use.
    context.with(context.active(), () => {});
    if (observer === 'telemetry') instrumentation.enable();
  }
  const { user, system } = process.cpuUsage();
  process.send?.({ address, spans, cpuUs: user + system } satisfies Reading);
}

process.on('message', (observer: Observer) => void switchTo(observer));
