import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import test from '#ava';
import { expiryWarnings } from '../../../src/cli/parts/expiring-credentials.js';

test('a certificate or login is reported from 30 days before it expires', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'expiry-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const pem = rootCertificates[0] ?? '';
  const endMs = Date.parse(new X509Certificate(pem).validTo);
  const [caFile, credentialsFile] = [join(directory, 'ca.pem'), join(directory, 'user.creds')];
  writeFileSync(caFile, pem);
  const claims = Buffer.from(JSON.stringify({ exp: endMs / 1000 })).toString('base64url');
  writeFileSync(credentialsFile, `-----BEGIN NATS USER JWT-----\neyJ0.${claims}.c2ln\n`);
  const verbsAt = (days: number): unknown[] =>
    expiryWarnings({ credentialsFile, tls: { caFile } }, endMs + days * 86_400_000).map(
      (line) => / (expire[sd]) at /.exec(line)?.[1],
    );
  t.deepEqual(verbsAt(-31), []);
  t.deepEqual(verbsAt(-30), ['expires', 'expires']);
  t.deepEqual(verbsAt(1), ['expired', 'expired']);
});
