/**
 * Goal: a node marks its data directory with a map's feature level before it saves that map, whatever the map's source,
 * and does not start with an unsupported level. Method: a store and a directory that record the order of events.
 */
import test from '#ava';
import { isRingraftError, newestFeatureLevel, seededRandom } from '../../../../../src/base/index.js';
import { type NodeOrigin, resolveStartupMap } from '../../../../../src/node/cluster/index.js';
import { encodeSavedMap } from '../../../../../src/node/cluster/map/map-subscriber.js';
import {
  adminSubject,
  type ClusterMap,
  joiningSubject,
  managerSubject,
  mapSubject,
} from '../../../../../src/protocol/wire/index.js';
import type { NodeMetadata } from '../../../../../src/storage/state-machine/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aDirectory, aMap, n1, n2, n3 } from '../fake-system.js';

const mapAt = (level: number): ClusterMap => aMap(2, [n1, n2, n3], { epoch: 5, level });
const found: NodeOrigin = { type: 'found', map: { ...aMap(2, [n1, n2, n3]), epoch: 0 } };
const join: NodeOrigin = { type: 'join', zone: 'z', weight: 1 };

async function begin(origin: NodeOrigin, level: number, isSaved = false): Promise<readonly string[]> {
  const risen = mapAt(level);
  const saved = isSaved ? risen : undefined;
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const actions: string[] = [];
  const nodeMetadata = {
    firstStartStage: async () => (saved === undefined ? 'none' : 'done'),
    savedMap: async () => (saved === undefined ? undefined : encodeSavedMap(saved)),
    saveMap: async () => void actions.push('saved'),
    savePublicSubjects: async () => {},
  } as unknown as NodeMetadata;
  const directoryLevel = {
    current: 1,
    recordClusterId: async (id: string) => void actions.push(`recorded ${id}`),
    raise: async (level: number) => void actions.push(`marked for ${level}`),
  };
  for (const subject of [managerSubject('test'), mapSubject('test')]) {
    bus.subscribe('client', subject, ({ replyTo }) => {
      if (replyTo !== undefined) bus.publish('client', replyTo, Buffer.from(JSON.stringify({ map: risen })));
    });
  }
  const nameClaim = { acquire: async () => {}, release: () => {} };
  const deps = { nameClaim, random: seededRandom(1), bus, clock, logger: silentLogger, nodeMetadata, directoryLevel };
  const begun = resolveStartupMap(deps, { cluster: 'test', nodeId: n1, origin });
  try {
    await clock.until(begun);
  } catch (error) {
    actions.push(isRingraftError(error) ? `${error.code} ${error.message}` : String(error));
  }
  return actions;
}

test('the directory is marked before the map is saved: joining, found by an empty node, and saved earlier', async (t) => {
  t.deepEqual(await begin(join, 18), ['marked for 18', 'saved']);
  t.deepEqual(await begin(found, 18), ['marked for 18', 'saved']);
  t.deepEqual(await begin(found, 18, true), ['marked for 18']);
});

test('a node that waits to join leaves its admin subject alone, and responds to the upgrade barrier', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const nodeMetadata = { firstStartStage: async () => 'none', savedMap: async () => undefined } as never;
  const nameClaim = { acquire: async () => {}, release: () => {} };
  const deps = { nameClaim, random: seededRandom(1), bus, clock, logger: silentLogger, nodeMetadata };
  void resolveStartupMap({ ...deps, directoryLevel: aDirectory() }, { cluster: 'test', nodeId: n1, origin: join });
  await clock.advance(500);
  const ask = (subject: string) => clock.until(bus.request(subject, Buffer.from('{"op":"founding"}')), 100);
  t.true((await ask(adminSubject('test', n1))).noResponders);
  t.like(JSON.parse((await ask(joiningSubject('test', n1))).payload.toString()), { founding: 'new', dataFormat: 1 });
});

test('a node that does not support the level does not start', async (t) => {
  const level = newestFeatureLevel + 1;
  const refusal = [
    `CONFIG cluster test has feature level ${level}, but this kvd supports only ${newestFeatureLevel}: upgrade kvd`,
  ];
  t.deepEqual(await begin(join, level), refusal);
  t.deepEqual(await begin(found, level), refusal);
  t.deepEqual(await begin(found, level, true), refusal);
});
