/**
 * Records the responses that released programs get, first from a released cluster and then from the upgraded one. The
 * requests use a bucket that is created for them and removed again, so that both recordings start alike.
 */
import { connect } from 'nats';
import type { TestCluster } from '../support/cluster.js';
import { connectTo } from './doors.js';
import { recordCalls } from './recorded-calls.js';
import { recordFeatures } from './recorded-features.js';
import { recordPrograms } from './recorded-programs.js';
import { recordRequests } from './recorded-requests.js';
import { Recording } from './recording.js';
import type { Build } from './releases.js';
import { sendAdminCommand } from './stored-data.js';

export async function recordResponses(cluster: TestCluster, build: Build): Promise<Recording> {
  const recording = new Recording();
  const { url } = cluster.nats;
  const client = await connectTo(url, build);
  const connection = await connect({ servers: [url], name: 'recorded requests' });
  try {
    const recorders = {
      requests: (bucket: string) => recordRequests(connection, recording, build, bucket),
      calls: (bucket: string) => recordCalls(client, recording, bucket),
      programs: (bucket: string) => recordPrograms(cluster, recording, build, bucket),
    };
    for (const [bucket, record] of Object.entries(recorders)) {
      await sendAdminCommand(client, { op: 'createBucket', name: bucket });
      await record(bucket);
      await sendAdminCommand(client, { op: 'removeBucket', name: bucket });
    }
    await recordFeatures({ cluster, client, connection, build }, recording);
  } finally {
    await connection.close();
    await client.close();
  }
  return recording;
}
