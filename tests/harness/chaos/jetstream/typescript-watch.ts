/** Watches the ordered bucket through Ringraft's own client, so that the checker of JetStream watchers also covers that. */
import type { ChangePageReader, ChangesConnection } from '../../../../src/client/connection/index.js';
import type { JetStreamKvBucket, KvEvent } from './ports.js';

async function* eventsOf(changes: ChangePageReader): AsyncGenerator<KvEvent> {
  for (;;) {
    const page = await changes.next();
    if (page.isReset) throw new Error('the watch was reset');
    for (const { op, key, revision, value } of page.changes) {
      yield { key: key.toString(), revision, value: op === 'put' ? String(value) : undefined };
    }
  }
}

export const typescriptWatch =
  (connection: ChangesConnection, bucket: string): JetStreamKvBucket['watch'] =>
  async (filter, fromRevision = 1) => {
    const isExact = !filter.endsWith('>');
    const prefix = Buffer.from(isExact ? filter : filter.slice(0, -1));
    const changes = connection.openReader({ bucket, prefix, isExact }, String(fromRevision - 1));
    return { events: eventsOf(changes), recreatedCount: () => 0, stop: () => changes.close() };
  };
