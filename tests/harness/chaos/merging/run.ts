/**
 * Tests leaderless buckets under faults. Clients on every nats-server read and write a few keys, and pass contexts that
 * were read at one node to another. The keys change every few seconds. At the end, with all faults healed, every
 * replica of every key is read and checked.
 *
 * Call order: `start`, faults, heal, `stop`, `finish`.
 */
import {
  type Clock,
  isRingraftError,
  messageOf,
  pause,
  type Random,
  RingraftError,
} from '../../../../src/base/index.js';
import type { KeyClient, RingraftClient } from '../../../../src/client/core/index.js';
import type { Limits } from '../limits.js';
import { beat } from '../open-loop.js';
import type { Shards } from '../shards.js';
import { pick } from '../workload.js';
import { inTimeMs, isEnough, LeaderlessAvailability, type Share } from './availability.js';
import {
  type Action,
  faultsIn,
  look,
  type MergingName,
  nextAct,
  type Observation,
  plainWrite,
  type Write,
} from './buckets.js';
import { type Agreed, ConvergenceCheck, differenceText } from './convergence.js';

export type MergingParts = {
  readonly clock: Clock;
  readonly limits: Limits;
  readonly newRandom: () => Random;
  readonly names: readonly MergingName[];
  readonly hosts: readonly string[];
  readonly shards: Shards;
  /** Operations per second, per client and bucket. */
  readonly perSecond: number;
  /**
   * Connects a client to the host's nats-server only. With `node`, the client sends requests to that node only. The run
   * closes the client.
   */
  readonly connect: (host: string, node?: string) => Promise<RingraftClient>;
  /** If set, the workloads use these clients, and `connect` serves only to compare the replicas. */
  readonly connectApplication?: ((host: string) => Promise<KeyClient>) | undefined;
  /** Appends a line to the run's history. */
  readonly record: (line: object) => void;
  readonly onViolation: (workload: MergingName, what: string) => void;
};

export type MergingReport = {
  readonly workload: MergingName;
  readonly ok: number;
  readonly failed: number;
  readonly unknown: number;
  readonly keysJudged: number;
  /**
   * The number of keys on which a replaced value legitimately reappeared, because its write was sent twice or its
   * replicas were partitioned.
   */
  readonly returned: number;
};

export type MergingResult = {
  readonly workloads: readonly MergingReport[];
  /**
   * The shares that completed in time, for clients that could reach a live node: first all operations except
   * increments, then increments.
   */
  readonly answered: Share;
  readonly incrementsAnswered: Share;
  readonly isAnsweredEnough: boolean;
  /** The time from the end of the workload until all replicas were equal. */
  readonly equalAfterMs: number;
  readonly violations: number;
  /** Descriptions of the first violations. */
  readonly found: readonly { readonly workload: MergingName; readonly what: string }[];
};

/** A write, updated as it progresses. `completed` is `Infinity` until it is acknowledged. */
type Noted = Omit<Write, 'completed' | 'mayRepeat'> & { completed: number; endedMs: number; isMet: boolean };

type Key = {
  readonly bucket: MergingName;
  readonly name: string;
  /** The writes, except those that definitely did not happen. */
  readonly writes: Set<Noted>;
  /** Values that were read but never written. Each is reported once. */
  readonly strange: Set<string>;
  /** The latest response that any client received for this key. */
  sight: Observation | undefined;
};

type Outcome = {
  readonly kind: 'ok' | 'refused' | 'failed' | 'unknown';
  readonly sight?: Observation;
  readonly why?: string;
};

type Counts = { ok: number; failed: number; unknown: number };

/**
 * The interval from the start of a fault until it is observed. A request in flight during it may have been sent twice.
 */
type Onset = { readonly fromMs: number; toMs: number };

/**
 * Keys change this often. Each key then gets so few writes that a wrong result is rarely overwritten before the check.
 */
const generationMs = 5000;
const keysAtOnce = 10;
const maxFound = 50;
/** The timeout of one attempt of a request that is retried until it succeeds. */
const attemptMs = 10_000;
const attemptPauseMs = 100;
/** No client retries sooner than this, unless a node disappears. */
const soonestRepeatMs = 40;

export class MergingRun {
  private readonly clients = new Map<string, KeyClient>();
  private readonly keys: Key[] = [];
  private readonly current = new Map<MergingName, { readonly generation: number; readonly keys: readonly Key[] }>();
  private readonly counts: ReadonlyMap<MergingName, Counts>;
  private readonly onsets: Onset[] = [];
  private readonly underWay = new Set<Promise<void>>();
  private readonly answered = new LeaderlessAvailability();
  private startedMs = 0;
  private isRunning = false;
  private values = 0;
  private violations = 0;
  private readonly found: { workload: MergingName; what: string }[] = [];

  constructor(private readonly parts: MergingParts) {
    this.counts = new Map(parts.names.map((name) => [name, { ok: 0, failed: 0, unknown: 0 }]));
  }

  async start(): Promise<void> {
    const { clock, hosts, names, connect, connectApplication, newRandom, perSecond } = this.parts;
    for (const host of hosts) this.clients.set(host, await (connectApplication ?? connect)(host));
    // Warms up, because a node that has just started is slow on its first requests.
    for (const name of names) {
      const unserved = await this.untilServed(undefined, [name]);
      if (unserved !== undefined) throw new RingraftError('UNREACHABLE', `the cluster does not serve: ${unserved}`);
    }
    this.startedMs = clock.nowMs();
    this.isRunning = true;
    for (const host of hosts) {
      for (const name of names) {
        const random = newRandom();
        const act = (): void => {
          const done = this.act(host, name, random).finally(() => this.underWay.delete(done));
          this.underWay.add(done);
        };
        beat(clock, random, perSecond, () => this.isRunning, act);
      }
    }
  }

  /**
   * Waits until the client of every host with a nats-server has completed a write and a read on every shard. On a
   * timeout it resolves with what is missing. Keeping a fault active until then reveals a loss of availability on a
   * machine of any speed. The shards use the buckets in rotation, and these keys are not checked.
   */
  async untilServed(signal?: AbortSignal, names = this.parts.names): Promise<string | undefined> {
    const { clock, limits, shards } = this.parts;
    const deadlineMs = clock.nowMs() + limits.recoveryMs;
    const untilAnswered = async (request: () => Promise<unknown>): Promise<string | undefined> => {
      while (signal?.aborted !== true) {
        try {
          await request();
          break;
        } catch (error) {
          if (!isRingraftError(error)) throw error;
          if (clock.nowMs() >= deadlineMs) return `${error.code}: ${messageOf(error)}`;
        }
        await pause(clock, attemptPauseMs);
      }
      return undefined;
    };
    const reaching = [...this.clients].filter(([host]) => !this.answered.isCutOff(host, this.nowMs()));
    const requests = reaching.flatMap(([host, client]) =>
      shards.ids.map(async (shard, at) => {
        const name = names[at % names.length] as MergingName;
        const key = shards.key(`${name}/served`, at);
        const why =
          (await untilAnswered(() => plainWrite(name, 'served').run(client, name, key, attemptMs))) ??
          (await untilAnswered(() => look(client, name, key, attemptMs)));
        return why && `${host} gets no answer from shard ${shard} of the leaderless bucket ${name} (${why})`;
      }),
    );
    return (await Promise.all(requests)).find((why) => why !== undefined);
  }

  private report(workload: MergingName, what: string): void {
    const { record, onViolation } = this.parts;
    this.violations++;
    if (this.found.length < maxFound) this.found.push({ workload, what });
    record({ violation: what, workload });
    onViolation(workload, what);
  }

  /** Records the start of a fault. Returns a function to call once the fault is observed. */
  faultBegins(): () => void {
    const onset = { fromMs: this.nowMs(), toMs: Number.POSITIVE_INFINITY };
    this.onsets.push(onset);
    return () => {
      onset.toMs = this.nowMs();
    };
  }

  /** Records that the host has lost its nats-server. Returns a function to call once the server is back. */
  hostCutOff(host: string): () => void {
    const end = this.answered.cutOff(host, this.nowMs());
    return () => end(this.nowMs());
  }

  private nowMs(): number {
    return Math.round((this.parts.clock.nowMs() - this.startedMs) * 1000) / 1000;
  }

  private keysOf(bucket: MergingName): readonly Key[] {
    const generation = Math.floor(this.nowMs() / generationMs);
    const known = this.current.get(bucket);
    if (known?.generation === generation) return known.keys;
    const keys = Array.from({ length: keysAtOnce }, (_, at): Key => {
      const name = this.parts.shards.key(`${bucket}/${generation}/${at}`, generation * keysAtOnce + at);
      return { bucket, name, writes: new Set(), strange: new Set(), sight: undefined };
    });
    for (const key of keys) this.keys.push(key);
    this.current.set(bucket, { generation, keys });
    return keys;
  }

  private async act(host: string, bucket: MergingName, random: Random): Promise<void> {
    const key = pick(random, this.keysOf(bucket));
    const act = nextAct(random, bucket, key.sight, `v${++this.values}`);
    const { what, effect } = act;
    const invokedMs = this.nowMs();
    const noted =
      effect === undefined
        ? undefined
        : { ...effect, client: host, what, invoked: invokedMs, completed: Infinity, endedMs: Infinity, isMet: false };
    // The write is recorded before it is sent, because another client may read it before it is acknowledged.
    if (noted !== undefined) key.writes.add(noted);
    const { sight, ...outcome } = await this.outcomeOf(act, host, key);
    const { kind } = outcome;
    const endedMs = this.nowMs();
    if (noted !== undefined) {
      noted.endedMs = endedMs;
      noted.isMet = sight?.isMet === true;
      if (kind === 'ok') noted.completed = endedMs;
      else if (kind !== 'unknown') key.writes.delete(noted);
    }
    const isAnswered = kind === 'ok' || kind === 'refused';
    const counts = this.counts.get(bucket) as Counts;
    counts[kind === 'refused' ? 'ok' : kind]++;
    const isSentOnce = effect !== undefined && effect.by !== 0;
    this.answered.note({ host, invokedMs, tookMs: endedMs - invokedMs, isAnswered, isSentOnce });
    const told = { workload: bucket, client: host, key: key.name, call: what, invokedMs, endedMs, ...outcome };
    this.parts.record({ ...told, seen: sight?.values });
  }

  private async outcomeOf(act: Action, host: string, key: Key): Promise<Outcome> {
    const { bucket, name } = key;
    try {
      const sight = await act.run(this.clients.get(host) as KeyClient, bucket, name, inTimeMs);
      if (act.effect === undefined && bucket !== 'likes') this.checkRead(key, host, sight);
      key.sight = sight;
      return { kind: 'ok', sight };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      const { code, happened } = error;
      const why = `${code}: ${messageOf(error)}`;
      return { kind: code === 'CONFLICT' ? 'refused' : happened === 'no' ? 'failed' : 'unknown', why };
    }
  }

  private checkRead({ bucket, name, writes, strange }: Key, host: string, { values }: Observation): void {
    const written = new Set([...writes].map(({ value }) => value));
    for (const value of values) {
      if (written.has(value) || strange.has(value)) continue;
      strange.add(value);
      this.report(bucket, `a read of ${name} by ${host} shows ${value}, which nobody wrote, or whose write failed`);
    }
  }

  /** Stops the workload. Call it after the faults are healed. */
  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.underWay);
  }

  /** Waits until all replicas are equal, checks every key and closes the clients. */
  async finish(): Promise<MergingResult> {
    const { clock, names, hosts, connect, shards, limits } = this.parts;
    const startedMs = clock.nowMs();
    const clients = new Map<string, RingraftClient>();
    for (const node of hosts) clients.set(node, await connect(node, node));
    const copies = new ConvergenceCheck(clock, clients, (key) => shards.of(key), limits.copiesMs);
    const workloads: MergingReport[] = [];
    for (const name of names) workloads.push(await this.judgeAll(name, copies));
    const equalAfterMs = Math.round(clock.nowMs() - startedMs);
    await copies.close();
    await Promise.all([...this.clients.values()].map((client) => client.close().catch(() => {})));
    const answered = this.answered.shareOf('repeatable');
    return {
      workloads,
      answered,
      incrementsAnswered: this.answered.shareOf('sentOnce'),
      isAnsweredEnough: isEnough(answered),
      equalAfterMs,
      violations: this.violations,
      found: this.found,
    };
  }

  private async judgeAll(workload: MergingName, copies: ConvergenceCheck): Promise<MergingReport> {
    const keys = this.keys.filter(({ bucket, writes }) => bucket === workload && writes.size > 0);
    const held = await copies.untilEqual(
      workload,
      keys.map(({ name }) => name),
    );
    const returned = keys.filter((key, at) => this.judge(key, held[at] as Agreed)).length;
    return { workload, ...(this.counts.get(workload) as Counts), keysJudged: keys.length, returned };
  }

  /** Checks one key. Returns true if a replaced value legitimately reappeared. */
  private judge({ bucket, name, writes }: Key, held: Agreed): boolean {
    this.parts.record({ workload: bucket, key: name, held });
    if ('differing' in held) {
      this.report(bucket, `copies of ${name} differ: ${differenceText(held.differing)}`);
      return false;
    }
    const known = [...writes].map((write) => this.certainOf(write));
    const [fault] = faultsIn(bucket, known, held.values);
    if (fault !== undefined) {
      const shown = `${name} holds ${held.values.join(', ') || 'nothing'}`;
      this.report(bucket, `${shown}; ${fault.kind} ${fault.value}: ${fault.writes.map(writeText).join('; ')}`);
      return false;
    }
    const sentOnce = known.map((write): Write => ({ ...write, mayRepeat: false }));
    return faultsIn(bucket, sentOnce, held.values).length > 0;
  }

  /**
   * Reduces a write to what is certain about it. A coordinator may lack a write that the context names and fail to
   * fetch it, and then does not replace it. That is ruled out if a quorum of replicas has the earlier write and a
   * quorum took part in this one.
   */
  private certainOf(write: Noted): Write {
    const mayRepeat = !write.isMet || this.mayHaveRepeated(write);
    if (write.isMet || write.mayReplace === 'everything') return { ...write, mayRepeat };
    return { ...write, mayRepeat, seen: [], mayReplace: [...write.seen, ...write.mayReplace] };
  }

  private mayHaveRepeated({ invoked, endedMs }: Noted): boolean {
    if (endedMs - invoked >= soonestRepeatMs) return true;
    return this.onsets.some(({ fromMs, toMs }) => fromMs <= endedMs && toMs >= invoked);
  }
}

const writeText = ({ what, client, invoked, completed }: Write): string =>
  `${what} by ${client} from ${Math.round(invoked)} to ${Math.round(completed)} ms`;
