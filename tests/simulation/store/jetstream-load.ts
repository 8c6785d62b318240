/**
 * A program for JetStream KV in the shared buckets. `write-load.ts` checks its puts, and `jetstream-view.ts` its
 * consumers. Besides:
 *
 * 1. A direct get shows the key as it was at some time during the call, with that version's revision.
 * 2. A write with an expected revision is refused only if the key had another one.
 * 3. An acknowledged delete or purge has removed the key, and a purge of the stream the versions that it covers.
 * 4. After the faults, its watch catches up.
 */
import { isRingraftError, supports } from '../../../src/base/index.js';
import { Mark } from '../../../src/protocol/wire/index.js';
import type { AtRest } from './at-rest.js';
import { JetStreamClient, type KvEntry } from './jetstream-client.js';
import { ConsumerClient } from './jetstream-consumer.js';
import { JetStreamView, wrongEntry } from './jetstream-view.js';
import { coldKey, type Filter, filters, hotKey, orderKey } from './keys.js';
import type { Program } from './program.js';
import { Call, mayHaveExpired, wrongValue } from './reads.js';
import type { Run } from './run.js';
import type { WriteLoad } from './write-load.js';

const everyKey: Filter = { patterns: ['>'], selected: /^/ };
const only = (key: string): Filter => ({ patterns: [key], selected: new RegExp(`^${key}$`) });

export class JetStreamLoad {
  private readonly client: JetStreamClient;
  private watched: JetStreamView | undefined;
  private isStopped = false;

  constructor(
    private readonly run: Run,
    private readonly program: Program,
    private readonly writes: WriteLoad,
  ) {
    this.client = new JetStreamClient(program);
    void program.repeat(
      () => !this.isStopped,
      400,
      () => this.watch(),
    );
  }

  async step(bucket: string): Promise<void> {
    const { program, run } = this;
    const kinds: ((call: Call) => Promise<unknown>)[] = [
      this.put,
      this.update,
      this.update,
      this.remove,
      this.get,
      this.history,
      this.keys,
    ];
    const settings = program.site.eras.of(bucket)?.bucket;
    // A mirror refuses a purge, and the request would excuse a wrong trim by its follower.
    if (run.hasTrims && settings?.ordered === true && settings.mirror === undefined) kinds.push(this.purgeStream);
    await program.pick(kinds).call(this, this.newCall(bucket));
  }

  listKeys(bucket: string): Promise<void> {
    return this.keys(this.newCall(bucket), everyKey);
  }

  private newCall(bucket: string): Call {
    return new Call(this.program.site, bucket, this.program.name);
  }

  private put(call: Call): Promise<void> {
    const { program } = this;
    const key = program.pick([hotKey, coldKey, orderKey])(program);
    const options = program.pick([{}, {}, { ttlMs: program.between(1000, 3000) }]);
    return this.writes.put(program, call, key, this.run.newValue(), options, this.client);
  }

  private async get(call: Call, key = hotKey(this.program)): Promise<KvEntry | undefined> {
    const entry = await this.client.get(call.bucket, key);
    call.judge('read', (moment) => wrongValue(moment, key, entry?.value) ?? (entry && wrongEntry(moment, entry)));
    return entry;
  }

  /** The key's revision, or sometimes a wrong one, since other clients seldom write the key in between. */
  private async expectedRevision(call: Call, key: string): Promise<number> {
    const revision = (await this.get(call, key))?.revision ?? 0;
    return this.program.pick([revision, revision, Math.max(0, revision - 1)]);
  }

  private async update(call: Call): Promise<void> {
    const { program } = this;
    const key = hotKey(program);
    const ifRevision = await this.expectedRevision(call, key);
    try {
      await this.writes.put(program, call, key, this.run.newValue(), { ifRevision }, this.client);
    } catch (error) {
      if (!isRingraftError(error, 'CONFLICT')) throw error;
      call.judge('write', ({ site, truth, fromMs }) => {
        const hasCause = truth
          .since(key, fromMs)
          .some(
            (one) =>
              one.revision !== ifRevision || (ifRevision > 0 && one.value === undefined) || mayHaveExpired(site, one),
          );
        return hasCause ? undefined : `${key} had revision ${ifRevision} throughout: ${error.message}`;
      });
    }
  }

  private async remove(call: Call): Promise<void> {
    const { program } = this;
    const key = `hot-${program.between(1, 3)}`;
    const operation = program.pick(['DEL', 'PURGE'] as const);
    const ifRevision = program.pick([true, false]) ? await this.expectedRevision(call, key) : 0;
    call.site.deletedKeys.add(key);
    const { revision } = await this.client.remove(call.bucket, key, operation, ifRevision > 0 ? { ifRevision } : {});
    call.judge('write', (moment) => {
      const before = moment.truth.before(key, revision).revision;
      if (ifRevision > 0 && before !== ifRevision)
        return `${key} was to have revision ${ifRevision}, and had ${before}`;
      return wrongValue(moment, key, undefined) ?? wrongEntry(moment, { key, revision, operation, value: undefined });
    });
  }

  private async purgeStream(call: Call): Promise<void> {
    const key = hotKey(this.program);
    const entry = await this.get(call, key);
    if (entry === undefined) return;
    const below = entry.revision + this.program.between(0, 1);
    call.site.trims.push({ key, below });
    await this.client.api(`STREAM.PURGE.KV_${call.bucket}`, { filter: `$KV.${call.bucket}.${key}`, seq: below });
    call.judge('marker', ({ truth }) => {
      const left = truth.sequence
        .retainedOf(key)
        .find(({ revision, mark }) => revision < below && mark !== Mark.Hidden);
      return left && `${key} was purged below ${below}, and retains ${left.revision}`;
    });
  }

  private history(call: Call): Promise<void> {
    return this.list(new JetStreamView(call, 'history', only(hotKey(this.program))));
  }

  private keys(call: Call, filter = this.program.pick([everyKey, ...filters])): Promise<void> {
    return this.list(new JetStreamView(call, 'keys', filter));
  }

  /** A listing ends when nothing is pending. Some clients stop after the announced count, and must have every key by then. */
  private async list(view: JetStreamView): Promise<void> {
    const { site, fromMs, era } = view.call;
    const mayLackPin = (): boolean =>
      era?.bucket.ordered === true && (!supports(this.run.firstLevel, 'pinnedListings') || site.pinLostMs >= fromMs);
    await this.consume(view, ({ pending, delivered, announced }) => {
      if (delivered === announced && !mayLackPin()) view.judgeKeys();
      return pending > 0;
    });
    view.judgeListing();
  }

  /** Watches with one consumer, until that is lost or the program drops it. The next call resumes, if the cluster allows it. */
  private async watch(): Promise<void> {
    const { program, run } = this;
    if (this.watched?.call.era === undefined || program.site.withholds('retainedRemovals'))
      this.watched = new JetStreamView(this.newCall('a'), 'watch', program.pick([everyKey, everyKey, ...filters]));
    const view = this.watched;
    const untilMs = program.clock.nowMs() + program.between(100, program.pick([600, 600, 8000]));
    // At rest the consumer is kept, because a new listing would hide what it has missed.
    const isKept = (): boolean => !run.isLoaded || program.clock.nowMs() < untilMs;
    await this.consume(view, () => !this.isStopped && view.call.era !== undefined && isKept());
  }

  private async consume(view: JetStreamView, goesOn: (consumer: ConsumerClient) => boolean): Promise<void> {
    const { call } = view;
    const consumer = new ConsumerClient(this.client, call.bucket);
    try {
      await consumer.create(view.config);
      view.onCreated();
      while (goesOn(consumer)) {
        const entry = await consumer.next();
        if (entry === undefined) continue;
        view.take(entry);
        // A version that a resume has skipped may soon leave the key's history, and then no longer counts as missed.
        if (consumer.delivered === 1) view.judgeGaps();
        if (call.era !== undefined) this.run.effects.note('jetstream', call.bucket);
      }
    } finally {
      consumer.close();
      view.judgeGaps();
    }
  }

  async judgeAtRest(atRest: AtRest, maxBehindMs: number): Promise<void> {
    const { name, site } = this.program;
    if (site.eras.of('a') === undefined) return;
    await atRest.served(`${name} gets a key`, () => this.get(this.newCall('a')));
    await atRest.served(`${name} lists the keys`, () => this.keys(this.newCall('a'), everyKey));
    const findLag = (): string | undefined => {
      const lag = this.watched === undefined ? 'it has not begun' : this.watched.lag;
      return lag && `the watch of ${name} has not caught up: ${lag}`;
    };
    await atRest.until(findLag, maxBehindMs, 'consumer');
  }

  stop(): void {
    this.isStopped = true;
  }
}
