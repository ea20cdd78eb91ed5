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
import { BasicTracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace-base';
import { createInspector, eventFeed } from '@quorate/inspector';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { QuorateInstrumentation } from '@quorate/opentelemetry';
import { createCoordinator } from '@quorate/tcc-saga';
import { openDatabase } from '../src/lib/servers.js';

/** `sdk` is what a service with OpenTelemetry pays without us: the context follows every promise. */
export type Observer = 'none' | 'inspector' | 'sdk' | 'telemetry';

const { db } = await openDatabase(process.env['SHOP_DATABASE_URL'] ?? '', 1);
let spans = 0;
const processor = new BatchSpanProcessor({
  export(batch, done) {
    spans += batch.length;
    done({ code: ExportResultCode.SUCCESS });
  },
  shutdown: () => Promise.resolve(),
});
const reader = new PeriodicExportingMetricReader({
  exporter: new InMemoryMetricExporter(AggregationTemporality.DELTA),
});
const instrumentation = new QuorateInstrumentation({ enabled: false });
instrumentation.setTracerProvider(new BasicTracerProvider({ spanProcessors: [processor] }));
instrumentation.setMeterProvider(new MeterProvider({ readers: [reader] }));
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
let closeInspector: (() => Promise<void>) | undefined;

async function switchTo(observer: Observer, token: string): Promise<void> {
  await closeInspector?.();
  await processor.forceFlush();
  instrumentation.disable();
  context.disable();
  let address;
  if (observer === 'inspector') {
    const inspector = createInspector({
      token,
      panels: [sagaPanel(createCoordinator({ db })), outboxPanel(db), eventFeed()],
    });
    closeInspector = inspector.close;
    address = await inspector.listen(0);
  } else if (observer !== 'none') {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    // Node begins to follow promises at the first use.
    context.with(context.active(), () => {});
    if (observer === 'telemetry') instrumentation.enable();
  }
  process.send?.({ address, spans });
}

process.on(
  'message',
  ({ observer, token }: { observer: Observer; token: string }) => void switchTo(observer, token),
);
