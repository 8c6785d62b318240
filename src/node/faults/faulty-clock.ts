/**
 * A clock with an offset on its wall time. As with a real clock that is wrong or gets set, monotonic time and timers
 * are unaffected.
 */
import type { Clock } from '../../base/index.js';
import type { FaultsInForce } from './faults-in-force.js';

export const faultyClock = (clock: Clock, faults: FaultsInForce): Clock => ({
  nowMs: () => clock.nowMs(),
  wallMs: () => Math.floor(clock.wallMs() + faults.clockOffsetMs),
  after: (delayMs, action) => clock.after(delayMs, action),
  defer: (action) => clock.defer(action),
});
