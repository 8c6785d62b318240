/** Watches the ordered bucket through Ringraft's own client, so that the checker of JetStream watchers also covers that. */
import type { Changes, ChangesConnection } from '../../../../src/client/connection/index.js';
import type { KvBucket, KvEvent } from './ports.js';

async function* eventsOf(changes: Changes): AsyncGenerator<KvEvent> {
  for (;;) {
    const page = await changes.next();
    if (page.isReset) throw new Error('the watch was reset');
    for (const { op, key, revision, value } of page.changes) {
      yield { key: key.toString(), revision, value: op === 'put' ? String(value) : undefined };
    }
  }
}

export const typescriptWatch =
  (connection: ChangesConnection, bucket: string): KvBucket['watch'] =>
  async (filter, fromRevision = 1) => {
    const isExact = !filter.endsWith('>');
    const prefix = Buffer.from(isExact ? filter : filter.slice(0, -1));
    const changes = connection.read({ bucket, prefix, isExact }, String(fromRevision - 1));
    return { events: eventsOf(changes), recreated: () => 0, stop: () => changes.close() };
  };
