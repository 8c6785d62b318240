/** The contexts of the node's subsystems, for the unit test of one component. A test supplies what that component uses. */
import { nodeId, seededRandom } from '../../../src/base/index.js';
import type { LeaderlessContext } from '../../../src/node/leaderless/context.js';
import type { HostContext } from '../../../src/node/multiraft/context.js';
import { silentLogger } from '../silent-logger.js';
import { VirtualClock } from '../virtual-clock.js';

/** Any members of an object, at any depth. */
type Fakes<Real> = Real extends string | number | CallableFunction
  ? Real
  : { readonly [Name in keyof Real]?: Fakes<Real[Name]> };

const commonDefaults = () => ({
  clock: new VirtualClock(),
  random: seededRandom(1),
  logger: silentLogger,
  onFatal: (error: unknown): void => {
    throw error;
  },
});

export const fakeLeaderlessContext = (fakes: Fakes<LeaderlessContext>): LeaderlessContext =>
  ({ ...commonDefaults(), acceptsUpdate: () => true, isDiskBehind: () => false, ...fakes }) as LeaderlessContext;

export const fakeHostContext = (fakes: Fakes<HostContext> = {}): HostContext =>
  ({
    ...commonDefaults(),
    options: { cluster: 'test', nodeId: nodeId('n1'), limits: {} },
    ...fakes,
  }) as unknown as HostContext;
