/**
 * Goal: encrypted backups go to S3 and are restored, also to a point in time. Method: a real cluster, and the tests'
 * own strict S3 server.
 */
import t from '#tap';
import { checkS3Backups } from '../../support/backup/s3-backup-checks.js';
import { S3Server } from '../../support/backup/s3-server.js';

t.test('full, incremental and point-in-time backups are written to S3 and restored', async (t) => {
  const server = await S3Server.start();
  t.teardown(() => server.stop());
  await checkS3Backups(t, server.url);
});
