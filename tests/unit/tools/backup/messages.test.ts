/** Goal: the refusal of a backup's location or format says what is wrong, and what to do. */
import test from '#ava';
import { parseManifest } from '../../../../src/tools/backup/manifest.js';
import { parseS3Location } from '../../../../src/tools/backup-targets/s3-location.js';

test('an invalid S3 bucket name is named, with the rule that it breaks', (t) => {
  const message = /^invalid S3 bucket name "b" in s3:\/\/b\/x\. .* BUCKET has at least two characters, only letters/;
  t.throws(() => parseS3Location('s3://b/x', {}), { code: 'CONFIG', message });
  t.is(parseS3Location('s3://bb/x', {}).bucket, 'bb');
});

test('a backup in a newer format asks for a newer kvctl', (t) => {
  const bytes = Buffer.from(JSON.stringify({ format: 'ringraft-backup', version: 99 }));
  const message = /^backup a has format version 99, but this kvctl supports only up to \d+\. Upgrade kvctl$/;
  t.throws(() => parseManifest(bytes, 'a/manifest.json'), { code: 'CONFIG', message });
});
