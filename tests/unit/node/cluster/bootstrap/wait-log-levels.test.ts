/** Goal: a wait for other nodes is a warning only once it lasts. Method: nothing responds, on a virtual clock. */
import test from '#ava';
import { type Logger, RingraftError, retryUntilAvailable, seededRandom } from '../../../../../src/base/index.js';
import { decideBootstrap } from '../../../../../src/node/cluster/bootstrap/bootstrap.js';
import { joinCluster } from '../../../../../src/node/cluster/bootstrap/joining.js';
import { chooseClusterToJoin } from '../../../../../src/node/cluster/strays/cluster-chooser.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aDirectory, aMap, n1, n2, n3 } from '../fake-system.js';

function waitingNode() {
  const clock = new VirtualClock();
  const lines: { readonly level: string; readonly fields: unknown }[] = [];
  const logger: Logger = {
    ...silentLogger,
    info: (fields) => void lines.push({ level: 'info', fields }),
    warn: (fields) => void lines.push({ level: 'warn', fields }),
  };
  const deps = { clock, logger, bus: new LocalBus(clock), stopSignal: new AbortController().signal };
  const levelsAfter = async (durationMs: number): Promise<readonly string[]> => {
    await clock.advance(durationMs);
    return [...new Set(lines.map(({ level }) => level))];
  };
  return { deps, lines, levelsAfter };
}

type Parts = ReturnType<typeof waitingNode>['deps'];

const bootstrap = (deps: Parts) =>
  decideBootstrap({
    ...deps,
    directory: aDirectory(),
    random: seededRandom(1),
    nodeId: n1,
    firstStartPhase: 'none',
    foundingMap: aMap(2, [n1, n2, n3], { epoch: 0 }),
  });

const connect = (deps: Parts, isExpected: boolean) =>
  retryUntilAvailable(() => Promise.reject(new RingraftError('UNREACHABLE', 'no node responds')), {
    ...deps,
    dependencyName: 'the cluster',
    isPermanent: () => false,
    isExpected: () => isExpected,
  });

const waits: Readonly<Record<string, (deps: Parts) => Promise<unknown>>> = {
  'the other founding nodes': bootstrap,
  'a cluster to join': (deps) => chooseClusterToJoin(deps, 'test'),
  'the manager': (deps) =>
    joinCluster({
      ...deps,
      cluster: 'test',
      node: { id: n1, zone: 'a', weight: 1, level: 1 },
      nameClaim: { acquire: () => Promise.reject(new Error('no map has arrived')), release: () => {} },
    }),
  'its peers after a restart': (deps) => connect(deps, true),
};

for (const [what, wait] of Object.entries(waits)) {
  test(`a node that waits for ${what} says so, and warns only after 30 s`, async (t) => {
    const { deps, levelsAfter } = waitingNode();
    void wait(deps);
    t.deepEqual(await levelsAfter(29_000), ['info']);
    t.deepEqual(await levelsAfter(5000), ['info', 'warn']);
  });
}

test('an error that is not part of a normal start is a warning at once', async (t) => {
  const { deps, levelsAfter } = waitingNode();
  void connect(deps, false);
  t.deepEqual(await levelsAfter(1), ['warn']);
});

test('a founding node names the nodes that have not responded', async (t) => {
  const { deps, lines, levelsAfter } = waitingNode();
  void bootstrap(deps);
  await levelsAfter(4000);
  t.deepEqual(lines, [{ level: 'info', fields: { heard: 'no node', missing: [n2, n3] } }]);
});
