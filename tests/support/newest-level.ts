/** `kvctl up` returns once every shard has a leader. The feature level rises after that, and the manager waits only a second for it. */
import { newestFeatureLevel } from '../../src/base/index.js';
import { kvctl } from './kvctl.js';
import { until } from './until.js';

/** Waits until the local cluster of this state directory has all features. */
export async function untilNewestLevel(stateDirectory: string): Promise<void> {
  await until('the new cluster has its feature level', async () => {
    const { stdout, stderr } = await kvctl(['--state-dir', stateDirectory, 'cluster', 'status', '-o', 'json']);
    if (stdout.length === 0) throw new Error(stderr);
    return JSON.parse(stdout.toString()).level?.current === newestFeatureLevel;
  });
}
