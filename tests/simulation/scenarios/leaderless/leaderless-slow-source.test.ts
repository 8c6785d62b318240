/**
 * Goal: a leaderless replica catches up from peers whose disks need longer for each response than the usual timeout.
 * Method: a simulated cluster in which every sync request is delayed.
 */

import test from '#ava';
import { LeaderlessPeers, PeerRequest } from '../../../../src/node/leaderless/nodes/peers.js';
import { undoable } from '../../../support/patching.js';
import type { SimNode } from '../../world/sim-node.js';
import { LeaderlessBench } from './leaderless-bench.js';

const delayMs = 7000;

/** Starts a cluster whose nodes respond late to sync requests. */
async function beginSlow(): Promise<LeaderlessBench> {
  const { registerHandler } = LeaderlessPeers.prototype;
  const undo = undoable([LeaderlessPeers], () => {
    LeaderlessPeers.prototype.registerHandler = function (this: LeaderlessPeers, kind, handle) {
      const late: typeof handle = (from, request, respond, origin) =>
        handle(from, request, (write) => void bench.world.schedule(delayMs, () => respond(write)), origin);
      registerHandler.call(
        this,
        kind,
        kind === PeerRequest.MissingDots || kind === PeerRequest.FullSyncRange ? late : handle,
      );
    };
  });
  const bench: LeaderlessBench = await LeaderlessBench.start({ cacheBytes: 0 }).finally(undo);
  return bench;
}

test.serial('a replica gets the writes that it missed from slow peers', async (t) => {
  const bench = await beginSlow();
  const [one, , away] = bench.nodes as [SimNode, SimNode, SimNode];
  away.crash(false);
  await bench.put(one, 'a', '1');
  await bench.runFor(1000);
  away.start();
  await bench.until(() => bench.hasConverged, 40_000);
  t.is(bench.counter(away, 'eventsCaughtUp'), 1);
});

test.serial('a damaged replica finishes a full sync from slow peers', async (t) => {
  const bench = await beginSlow();
  const [one, , damaged] = bench.nodes as [SimNode, SimNode, SimNode];
  await bench.put(one, 'a', '1'.repeat(1000));
  await bench.runFor(1000);
  damaged.crash(false);
  t.true(damaged.machine.damageValues(1));
  damaged.start();
  await bench.runFor(1000);
  await bench.get(damaged, 'a');
  for (let seconds = 0; seconds < 60 && bench.counter(damaged, 'copiesFilled') === 0; seconds++)
    await bench.runFor(1000);
  t.true(bench.counter(damaged, 'copiesFilled') > 0, bench.traceLines.slice(-15).join('\n'));
  t.true(bench.counter(damaged, 'copyBytesReceived') >= 1000, 'bytes are counted, not keys');
});
