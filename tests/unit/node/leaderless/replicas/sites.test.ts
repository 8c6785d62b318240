/**
 * Goal: a bucket that two sites write converges, loses nothing, counts everything once and resurrects nothing that was
 * replaced or deleted, however long the sites were partitioned, and although both eventually purge their tombstones.
 * Method: random runs of the real rules (`../model/sites-run.ts`). tests/long/unit/node/leaderless has more runs,
 * and mistakes that they must detect.
 */
import test from '#ava';
import type { BucketId } from '../../../../../src/base/index.js';
import { type CrdtObject, emptyObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { keyNameOf } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import type { SharedBuckets, Sharing } from '../../../../../src/node/leaderless/replicas/shared-buckets.js';
import { OperationKind } from '../../../../../src/protocol/wire/index.js';
import { sampled } from '../../../../support/sampled.js';
import { playSites } from '../model/sites-run.js';

const runs = sampled(300);

test('two sites converge, lose nothing and resurrect nothing', (t) => {
  t.is(playSites(1, runs, 'none'), undefined);
});

const bucketId = 2 as BucketId;

class Node {
  objects = new Map<string, CrdtObject>();
  shared: SharedBuckets = new Map();
  readonly copy: ReplicaState;

  constructor(actor: number, sharing: Sharing) {
    this.shared = new Map([[bucketId, sharing]]);
    const node = this;
    const port = {
      find: (key: Parameters<typeof keyNameOf>[0]) => this.objects.get(keyNameOf(key)) ?? emptyObject,
      put: (key: Parameters<typeof keyNameOf>[0], object: CrdtObject) => {
        this.objects.set(keyNameOf(key), object);
        return object;
      },
      get shared() {
        return node.shared;
      },
    };
    this.copy = new ReplicaState(port, { record: () => {}, clear: () => {} }, actor);
  }

  private key = (name: string) => ({ bucketId, key: Buffer.from(name) });

  put(name: string, value: string): void {
    const change = { kind: OperationKind.Put, field: '', value: Buffer.from(value), expiresAtMs: 0, maxBytes: 1e6 };
    this.copy.write(this.key(name), 'siblings', { ...change, context: undefined }, 1, 1);
  }

  get(name: string): readonly string[] {
    return this.objectOf(name).entries.map(({ value }) => value.toString());
  }

  objectOf = (name: string): CrdtObject => this.objects.get(keyNameOf(this.key(name))) ?? emptyObject;

  takeOver(name: string, from: Node): readonly number[] {
    return this.copy.mergeRemote(this.key(name), from.objectOf(name), 1).dots;
  }

  receive(name: string, from: Node, dots: readonly number[]): void {
    const items = [{ key: this.key(name), dots, object: from.objectOf(name) }];
    this.copy.mergeUpdateBatch({ seenDots: from.copy.clock.base, items });
  }
}

test("a bucket that is removed and recreated on one site gets the other site's data back", (t) => {
  const [first, second] = [new Node(11, 'always'), new Node(12, 'always')];
  const other = new Node(21, 'always');
  for (const name of ['a', 'b']) {
    first.put(name, 'old');
    second.receive(name, first, [11, first.copy.lastCounter]);
    other.takeOver(name, first);
  }
  // The node clocks are kept, so they still cover those dots.
  for (const node of [first, second]) node.objects = new Map();
  first.copy.beginActor(13);
  second.copy.beginActor(14);

  first.put('b', 'new');
  const events = first.takeOver('a', other);
  t.deepEqual(first.get('a'), ['old']);
  second.receive('a', first, events);
  t.deepEqual(second.get('a'), ['old'], 'also on nodes that have seen it deleted with its bucket');
  other.takeOver('b', first);
  t.deepEqual([...other.get('b')].sort(), ['new', 'old'], 'a new value does not stand for what nobody there has seen');
});
