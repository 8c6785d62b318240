/** Goal: the tour is never silent for more than three seconds while it works, and is silent otherwise. */
import test from '#ava';
import { ActivityReporter } from '../../../../../src/tools/cli/quickstart/activity-reporter.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test('the activity is reported after three seconds without output, until the heartbeat is stopped', async (t) => {
  const clock = new VirtualClock();
  const lines: string[] = [];
  const heartbeat = new ActivityReporter(clock, (line) => lines.push(line));
  heartbeat.setActivity('reading');
  await clock.advance(2000);
  heartbeat.restartSilenceTimer();
  await clock.advance(6500);
  t.deepEqual(lines, ['  still reading (5 s)\n', '  still reading (8 s)\n']);
  heartbeat.setActivity(undefined);
  t.is(clock.pendingTimers, 0);
  heartbeat.stop();
  heartbeat.setActivity('writing');
  t.is(clock.pendingTimers, 0);
});
