// The bank's database as the replicas see it.
//
//   replica ──▶ pooler ──▶ address ──▶ primary ┄┄▶ standby
//   replica ─────────────────┘
import type { Instance } from '@quorate/testing';
import type { Engine, Pooler, PoolMode, Row } from './engine.js';
import { type Proxy, startProxy } from './proxy.js';

export class Site implements AsyncDisposable {
  #standby: Instance | undefined;

  private constructor(
    readonly engine: Engine,
    public primary: Instance,
    readonly address: Proxy,
    readonly pooler: Pooler,
  ) {}

  static async start(engine: Engine, mode: PoolMode = 'transaction', replicas = 1): Promise<Site> {
    const primary = await engine.startPrimary();
    const address = await startProxy(primary.port);
    return new Site(engine, primary, address, await engine.startPooler(address.port, mode, replicas));
  }

  sql(...statements: string[]): Promise<Row[]> {
    return this.engine.sql(this.primary, ...statements);
  }

  /** The standby, which has caught up. It is started when first needed. */
  async standby(): Promise<Instance> {
    this.#standby ??= await this.engine.startStandby(this.primary);
    await this.engine.catchUp(this.primary, this.#standby);
    return this.#standby;
  }

  /** Kills the primary and promotes the standby. The address leads nowhere until {@link Site.reopen}. */
  async promote(standby: Instance): Promise<void> {
    const old = this.primary;
    await old.kill();
    this.address.leadTo(undefined);
    await this.engine.promote(standby);
    this.primary = standby;
    this.#standby = undefined;
    await old.stop();
  }

  reopen(): void {
    this.address.leadTo(this.primary.port);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.pooler[Symbol.asyncDispose]();
    await this.address[Symbol.asyncDispose]();
    await this.#standby?.stop();
    await this.primary.stop();
  }
}
