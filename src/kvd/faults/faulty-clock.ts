/**
 * A clock with an offset on its wall time. As with a real clock that is wrong or gets set, monotonic time and timers
 * are unaffected.
 */
import type { Clock } from '../../base/index.js';
import type { ActiveFaults } from './active-faults.js';

export const faultyClock = (clock: Clock, faults: ActiveFaults): Clock => ({
  nowMs: () => clock.nowMs(),
  wallMs: () => Math.floor(clock.wallMs() + faults.clockOffsetMs),
  after: (delayMs, action) => clock.after(delayMs, action),
  defer: (action) => clock.defer(action),
});
