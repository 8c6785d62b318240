/** The contexts of the node's subsystems, for the unit test of one component. A test supplies what that component uses. */
import { seededRandom } from '../../../src/base/index.js';
import type { LeaderlessContext } from '../../../src/node/leaderless/context.js';
import { silentLogger } from '../silent-logger.js';
import { VirtualClock } from '../virtual-clock.js';

/** Any members of a context, each with any of its own members. */
type Fakes<Context> = {
  readonly [Name in keyof Context]?: Context[Name] extends CallableFunction ? Context[Name] : Partial<Context[Name]>;
};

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
