/**
 * Goal: a mirror converges to its source, and no key ever goes back to an older value.
 * Method: the source has several shards, whose nodes lag, forget changes and respond a page at a time. Writes to the
 * target are delayed or lost. Followers crash at any moment and others take over. The same checks must detect each of
 * several injected mistakes.
 */
import test from '#ava';
import { RingraftError, seededRandom } from '../../../../src/base/index.js';
import { MirrorFollower } from '../../../../src/kvd/mirror/follower.js';
import { MirrorSupersededError } from '../../../../src/router/mirror/target.js';
import { sampled } from '../../../support/sampled.js';

const sourceShards = 2;
const targetShards = 3;
const keys = Array.from({ length: 8 }, (_, at) => `k${at}`);

class Chance {
  private readonly random;
  constructor(seed: number) {
    this.random = seededRandom(seed * 7919 + 1);
  }
  nextU32 = () => this.random.nextU32();
  below(limit: number) {
    return this.nextU32() % limit;
  }
  is(probability: number) {
    return this.nextU32() / 2 ** 32 < probability;
  }
  async while(max: number) {
    for (let turns = this.below(max); turns > 0; turns--) await Promise.resolve();
  }
}

type Place = { since: number[]; ahead: number[]; reading?: { targets: number[]; last: string } };
type Change = { revision: number; key: string; value: string | undefined };

/** A source with the guarantees of `kv.watch`. */
class Source {
  readonly logs: Change[][] = Array.from({ length: sourceShards }, () => []);
  /** How far each node has got in each shard's log. */
  readonly nodes = Array.from({ length: 2 }, () => this.logs.map(() => 0));
  constructor(private readonly chance: Chance) {}

  shardOf = (key: string) => Number(key.slice(1)) % sourceShards;

  write() {
    const key = keys[this.chance.below(keys.length)] as string;
    const log = this.logs[this.shardOf(key)] as Change[];
    const revision = log.length + 1;
    log.push({ revision, key, value: this.chance.is(0.3) ? undefined : `${revision}` });
  }

  learn(isAll = false) {
    for (const known of this.nodes)
      for (const [at, log] of this.logs.entries()) {
        known[at] = isAll
          ? log.length
          : (known[at] as number) + this.chance.below(log.length - (known[at] as number) + 1);
      }
  }

  newest(key: string): Change | undefined {
    return this.logs[this.shardOf(key)]?.findLast((change) => change.key === key);
  }

  get state() {
    return keys.flatMap((key) => {
      const value = this.newest(key)?.value;
      return value === undefined ? [] : [`${key}=${value}`];
    });
  }

  page(token: string | undefined) {
    const newest = this.logs.map(({ length }) => length);
    let place: Place | undefined = token === undefined ? undefined : JSON.parse(token);
    const isReset = place !== undefined && place.reading === undefined && this.chance.is(0.03);
    if (place === undefined || isReset) {
      place = { since: newest.map(() => 0), ahead: newest, reading: { targets: newest, last: '' } };
    }
    const told: Change[] = [];
    if (place.reading !== undefined) {
      const { last, targets } = place.reading;
      const left = keys.filter((key) => key > last);
      const now = left.slice(0, 1 + this.chance.below(4));
      for (const key of now) told.push(...[this.newest(key)].flatMap((one) => (one?.value === undefined ? [] : one)));
      const { length } = now;
      const isOver = length === left.length;
      place = isOver
        ? { since: targets, ahead: newest }
        : { ...place, ahead: newest, reading: { targets, last: now[length - 1] as string } };
    } else {
      const node = this.nodes[this.chance.below(this.nodes.length)] as number[];
      const next: Place = { since: [...place.since], ahead: [...place.ahead] };
      for (const [at, log] of this.logs.entries()) {
        const known = node[at] as number;
        if (known < (place.ahead[at] as number)) continue;
        const changes = new Map<string, Change>();
        for (const change of log.slice(place.since[at], known)) {
          changes.delete(change.key);
          changes.set(change.key, change);
        }
        const all = [...changes.values()];
        const some = all.slice(0, this.chance.is(0.7) ? all.length : this.chance.below(all.length + 1));
        told.push(...some);
        next.since[at] =
          some.length === all.length
            ? Math.max(known, place.since[at] as number)
            : (some.at(-1)?.revision ?? (place.since[at] as number));
        next.ahead[at] = Math.max(known, place.ahead[at] as number);
      }
      place = next;
    }
    const { since, ahead, reading } = place;
    const isCaughtUp =
      reading === undefined &&
      since.every((revision, at) => revision === this.logs[at]?.length && (ahead[at] as number) <= revision);
    const changes = told.map(({ key, value, revision }) => ({
      key: Buffer.from(key),
      value: value === undefined ? undefined : Buffer.from(value),
      expiresAtMs: 0,
      revision,
    }));
    return { changes, since: JSON.stringify(place), isCaughtUp, isReset, asOfMs: isCaughtUp ? 1 : undefined };
  }
}

const joined = (since: string, told: string) => {
  const [one, other] = [JSON.parse(since), JSON.parse(told)] as [Place, Place];
  const ahead = one.ahead.map((revision, at) =>
    Math.max(revision, other.since[at] as number, other.ahead[at] as number),
  );
  return JSON.stringify({ ...one, ahead });
};

type Mistake = 'none' | 'token-apart-from-data' | 'two-may-write' | 'nothing-of-what-was-told' | 'old-keys-stay';

class Target {
  readonly shards = targetShards;
  readonly held = Array.from({ length: targetShards }, () => ({ progress: undefined as never, revision: 0, last: 0 }));
  readonly data = new Map<string, { value: string; revision: number }>();
  readonly shown = new Map<string, number>();
  broken: string | undefined;

  constructor(
    readonly chance: Chance,
    private readonly mistake: Mistake,
  ) {}

  shardOf = (key: Buffer) => Number(key.toString().slice(1)) % targetShards;

  /** The view of one process, until that process dies. */
  seenBy(life: { isOver: boolean }) {
    const { chance, shards, shardOf } = this;
    const way = async () => {
      await chance.while(6);
      if (life.isOver) await new Promise(() => {});
    };
    return {
      shards,
      shardOf,
      progressOf: async (shard: number) => {
        await way();
        const { progress, revision } = this.held[shard] as (typeof this.held)[number];
        await way();
        return { progress, revision };
      },
      write: async (shard: number, revision: number, progress: never, changes: readonly never[]) => {
        await way();
        const outcome = chance.below(10);
        // The write is applied after its caller has given up, or never.
        if (outcome === 0) void chance.while(60).then(() => this.apply(shard, revision, progress, changes));
        if (outcome < 2) throw new RingraftError('TIMEOUT', 'no answer', { happened: 'unknown' });
        const given = this.apply(shard, revision, progress, changes);
        await way();
        return given;
      },
      keys: () => this.pages(way),
    };
  }

  private async *pages(way: () => Promise<void>) {
    for (const key of keys) {
      await way();
      const found = this.data.get(key);
      if (found !== undefined) yield [{ key: Buffer.from(key), revision: found.revision }];
    }
  }

  private apply(
    shard: number,
    revision: number,
    progress: never,
    changes: readonly { key: Buffer; value?: Buffer; revision?: number }[],
  ) {
    const held = this.held[shard] as (typeof this.held)[number];
    if (held.revision !== revision && this.mistake !== 'two-may-write') return undefined;
    held.last++;
    held.revision = held.last;
    // The injected mistake: the token is stored before all shards have the data that it covers.
    const { told } = progress as { told?: string };
    const isEarly = this.mistake === 'token-apart-from-data' && told !== undefined;
    held.progress = isEarly ? ({ ...(progress as object), since: told, told: undefined } as never) : progress;
    for (const { key: bytes, value, revision: source } of changes) {
      const key = bytes.toString();
      held.last++;
      if (source !== undefined) {
        const shown = this.shown.get(key) ?? 0;
        if (source < shown) this.broken ??= `${key} went back from ${shown} to ${source}`;
        this.shown.set(key, source);
      }
      if (value === undefined) {
        if (source !== undefined || this.mistake !== 'old-keys-stay') this.data.delete(key);
      } else this.data.set(key, { value: value.toString(), revision: held.last });
    }
    return held.revision;
  }

  get state() {
    return keys.flatMap((key) => {
      const found = this.data.get(key);
      return found === undefined ? [] : [`${key}=${found.value}`];
    });
  }
}

/** Runs one seed and returns what is wrong with the mirror, if anything. */
async function faultOf(seed: number, mistake: Mistake): Promise<string | undefined> {
  const chance = new Chance(seed);
  const source = new Source(chance);
  const target = new Target(chance, mistake);
  let isOver = false;
  const follow = (life: { isOver: boolean }) => {
    let isWhole = false;
    const follower = new MirrorFollower({
      random: chance,
      target: target.seenBy(life),
      open: (begin) => {
        let since = begin;
        return {
          async next() {
            await chance.while(8);
            if (life.isOver) await new Promise(() => {});
            const page = source.page(since);
            since = page.since;
            return page;
          },
          close() {},
        };
      },
      combineTokens: mistake === 'nothing-of-what-was-told' ? (since) => since : joined,
      backOff: () => chance.while(10),
      onPage: ({ wholeMs }) => {
        isWhole ||= wholeMs > 0;
      },
    });
    const control = new AbortController();
    const run = follower.run(control.signal).catch((error) => {
      if (!(error instanceof MirrorSupersededError)) throw error;
      life.isOver = true;
    });
    return { isWhole: () => isWhole, control, run };
  };
  const lives: { isOver: boolean }[] = [];
  for (let step = 0; step < 250 && target.broken === undefined; step++) {
    if (chance.is(0.4)) source.write();
    if (chance.is(0.3)) source.learn();
    if (chance.is(0.03)) for (const life of lives) life.isOver ||= chance.is(0.6);
    if (lives.every((life) => life.isOver) || chance.is(0.01)) {
      const life = { isOver: false };
      lives.push(life);
      follow(life);
    }
    await chance.while(30);
  }
  for (const life of lives) life.isOver = true;
  source.learn(true);
  const last = { isOver: false };
  const { isWhole, control, run } = follow(last);
  for (let turns = 0; !isWhole() && !isOver; turns++) {
    if (turns > 100_000) return 'it does not catch up';
    if (last.isOver) return undefined;
    await Promise.resolve();
  }
  isOver = true;
  control.abort();
  await run;
  if (target.broken !== undefined) return target.broken;
  const [here, there] = [target.state.join(' '), source.state.join(' ')];
  return here === there ? undefined : `it has ${here}, and the source ${there}`;
}

test('a mirror converges to its source and never regresses, whichever process dies', async (t) => {
  for (let seed = 1; seed <= sampled(600); seed++) t.is(await faultOf(seed, 'none'), undefined, `seed ${seed}`);
});

for (const mistake of [
  'token-apart-from-data',
  'two-may-write',
  'nothing-of-what-was-told',
  'old-keys-stay',
] as const) {
  test(`the checks detect ${mistake}`, async (t) => {
    for (let seed = 1; seed <= 600; seed++) {
      const fault = await faultOf(seed, mistake);
      if (fault === undefined) continue;
      t.log(`seed ${seed}: ${fault}`);
      t.pass();
      return;
    }
    t.fail('it escaped');
  });
}
