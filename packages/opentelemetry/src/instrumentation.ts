import { type MeterProvider, metrics, trace, type Tracer, type TracerProvider } from '@opentelemetry/api';
import {
  choiceOption,
  functionOption,
  type HealthSource,
  numberOption,
  optionNames,
  type QueueStatus,
  setTracer,
} from '@quorate/runtime';
import { hasOptedIn, namingOf } from './conventions.js';
import {
  observeBroker,
  type ObservedBroker,
  observeHealth,
  observeOutbox,
  type OutboxReading,
  recordMetrics,
} from './metrics.js';
import { observeQueues } from './queue-metrics.js';
import { sampleRatioOf } from './sampling.js';
import { createTracer, type MessageRelation } from './tracer.js';

/** Options of {@link QuorateInstrumentation}. */
export interface QuorateInstrumentationConfig {
  /**
   * Whether to begin at once. `registerInstrumentations` and the NodeSDK begin in any case.
   * @defaultValue true
   */
  readonly enabled?: boolean;
  /**
   * The relation of a message's handling to its publication. `parent`: both are in one trace. `link`: each handling begins a
   * trace of its own with a link to the publication, so that an event with hundreds of consumers makes no giant trace. A batch
   * always has links. Baggage is kept either way.
   * @defaultValue 'parent'
   */
  readonly messages?: MessageRelation;
  /**
   * The share of sagas that a parent-based sampler keeps, from 0 to 1. Processes with the same ratio keep the same sagas, each
   * with all of its spans. Set it if you configure the SDK's sampler in code.
   * @defaultValue the ratio of `OTEL_TRACES_SAMPLER` and `OTEL_TRACES_SAMPLER_ARG`, or else 1
   */
  readonly sagaSampleRatio?: number;
  /**
   * Reads the state of the outbox, `() => outbox.status(db)`, for the metrics of its length and age. It is called each time
   * metrics are collected.
   */
  readonly outbox?: () => Promise<OutboxReading>;
  /**
   * The broker whose consumer groups get the metric `quorate.broker.lag`, such as `() => broker`. It is called each time metrics
   * are collected, so the broker may be made later.
   */
  readonly broker?: () => ObservedBroker | undefined;
  /**
   * The parts whose `health()` becomes the metric `quorate.health`, by name, such as `() => ({ quorate: q })`. It is called each
   * time metrics are collected, so the parts may be made later. One that is `undefined` is left out.
   */
  readonly parts?: () => Readonly<Record<string, HealthSource | undefined>>;
  /** Reads the queues, `() => q.queues()`, for the metrics `quorate.queue.*`. It is called each time metrics are collected. */
  readonly queues?: () => Promise<readonly QueueStatus[]> | undefined;
}

const NAME = '@quorate/opentelemetry';
/** Written by `npm run release:version`. */
const VERSION = '2.0.0';

/**
 * Asks for the global provider at each span. A tracer that is taken before the registration never gets a provider that another
 * copy of the API registers, such as the copy of a CommonJS application.
 */
const GLOBAL_TRACER: Pick<Tracer, 'startSpan'> = {
  startSpan: (...span) => trace.getTracer(NAME).startSpan(...span),
};

/**
 * Traces and metrics of every Quorate package in this process. It has the interface of OpenTelemetry's instrumentations, so it
 * goes where those of your web framework and database go: `new NodeSDK({ instrumentations: [new QuorateInstrumentation()] })`.
 * By itself it takes the providers that are registered globally. One is enough for a process.
 *
 * Throws `InvalidOptionError` for an invalid option.
 */
export class QuorateInstrumentation {
  readonly instrumentationName = NAME;
  readonly instrumentationVersion: string = VERSION;
  #config: QuorateInstrumentationConfig;
  #tracers: TracerProvider | undefined;
  #meters: MeterProvider | undefined;
  #stop: (() => void)[] = [];

  constructor(config: QuorateInstrumentationConfig = {}) {
    this.#config = checked(config);
    if (config.enabled !== false) this.enable();
  }

  /** Begins to record; does nothing if it has begun. */
  enable(): void {
    if (this.#stop.length > 0) return;
    const {
      messages = 'parent',
      sagaSampleRatio = sampleRatioOf(process.env),
      outbox,
      broker,
      parts,
      queues,
    } = this.#config;
    const naming = namingOf(process.env);
    const withDatabases = hasOptedIn(process.env, 'database');
    const tracer = this.#tracers?.getTracer(NAME) ?? GLOBAL_TRACER;
    const meter = (this.#meters ?? metrics.getMeterProvider()).getMeter(NAME);
    this.#stop = [
      setTracer(createTracer(tracer, meter, { messages, sagaSampleRatio, naming, withDatabases })),
      recordMetrics(meter, naming),
      ...(outbox === undefined ? [] : [observeOutbox(meter, outbox)]),
      ...(broker === undefined ? [] : [observeBroker(meter, naming, broker)]),
      ...(parts === undefined ? [] : [observeHealth(meter, parts)]),
      ...(queues === undefined ? [] : [observeQueues(meter, queues)]),
    ];
  }

  /** Ends recording. */
  disable(): void {
    for (const stop of this.#stop.splice(0)) stop();
  }

  /** Spans go to this provider from now on. */
  setTracerProvider(provider: TracerProvider): void {
    this.#tracers = provider;
    this.#again();
  }

  /** Metrics go to this provider from now on. */
  setMeterProvider(provider: MeterProvider): void {
    this.#meters = provider;
    this.#again();
  }

  /** Replaces the options. */
  setConfig(config: QuorateInstrumentationConfig): void {
    this.#config = checked(config);
    this.#again();
  }

  getConfig(): QuorateInstrumentationConfig {
    return { ...this.#config, enabled: this.#stop.length > 0 };
  }

  #again(): void {
    if (this.#stop.length === 0) return;
    this.disable();
    this.enable();
  }
}

function checked(config: QuorateInstrumentationConfig): QuorateInstrumentationConfig {
  optionNames('config', config, {
    enabled: true,
    messages: true,
    sagaSampleRatio: true,
    outbox: true,
    broker: true,
    parts: true,
    queues: true,
  });
  if (config.messages !== undefined) choiceOption('messages', config.messages, ['parent', 'link']);
  if (config.sagaSampleRatio !== undefined)
    numberOption('sagaSampleRatio', config.sagaSampleRatio, { min: 0, max: 1 });
  if (config.outbox !== undefined) functionOption('outbox', config.outbox);
  if (config.broker !== undefined) functionOption('broker', config.broker);
  if (config.parts !== undefined) functionOption('parts', config.parts);
  if (config.queues !== undefined) functionOption('queues', config.queues);
  return config;
}
