/** Runs the steps of an operator's command on a mirror whose shards may be split meanwhile. */
import type { MapBucket } from '../../protocol/wire/index.js';
import { fetchMap } from '../../router/admin-tasks/index.js';
import { LocalMirrorTarget, ShardLayoutChangedError } from '../../router/mirror/index.js';
import type { MirrorCommandDeps } from './creation.js';

/** Runs `step` with the manager's current shards, and again whenever a split has outgrown them. It must be safe to repeat. */
export async function retryOnShardSplit<T>(
  { client, clock, timeoutMs }: MirrorCommandDeps,
  bucket: MapBucket,
  step: (target: LocalMirrorTarget) => Promise<T>,
): Promise<T> {
  for (;;) {
    const target = new LocalMirrorTarget({ clock, client, bucket, map: await fetchMap(client, timeoutMs) });
    try {
      return await step(target);
    } catch (error) {
      if (!(error instanceof ShardLayoutChangedError)) throw error;
    }
  }
}
