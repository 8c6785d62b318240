/**
 * Goal: current server versions come from this machine's own apt sources. Method: sources in every format, rewritten
 * for another release.
 */
import test from '#ava';
import { isAtLeastVersion, sourcesOfRelease } from '../../../harness/benchmarks/index.js';

const stanzas = `# a comment
Types: deb
# another
URIs: http://mirror.example/debian
Suites: bookworm bookworm-updates bookworm-backports
Components: main
Trusted: yes
Signed-By: /usr/share/keyrings/debian-archive-keyring.gpg

Types: deb
URIs: http://mirror.example/security
Suites: bookworm-security
Components: main
Signed-By:
 -----BEGIN PGP PUBLIC KEY BLOCK-----
 .
 abc

Types: deb
URIs: http://other.example/node
Suites: nodistro
Components: main

Enabled: no
Types: deb
URIs: http://mirror.example/off
Suites: bookworm
Components: main
`;
const lines = `# deb http://mirror.example/commented bookworm main
deb-src http://mirror.example/debian bookworm main
deb [arch=amd64 signed-by=/etc/keys/a.gpg trusted=yes] http://mirror.example/debian bookworm main contrib # why
deb https://other.example/cloud cloud-bookworm main
`;

test("sources of this machine's release are rewritten for another release with their keys, and other sources are dropped", (t) => {
  const found = sourcesOfRelease([{ name: 'debian.sources', text: stanzas }], 'bookworm', 'trixie');
  t.is(
    found,
    `types: deb
uris: http://mirror.example/debian
suites: trixie trixie-updates
components: main
signed-by: /usr/share/keyrings/debian-archive-keyring.gpg

types: deb
uris: http://mirror.example/security
suites: trixie-security
components: main
signed-by: 
 -----BEGIN PGP PUBLIC KEY BLOCK-----
 .
 abc
`,
  );
});

test('one-line sources are rewritten too, without options that disable signature checks', (t) => {
  const found = sourcesOfRelease([{ name: 'sources.list', text: lines }], 'bookworm', 'trixie');
  t.is(
    found,
    `types: deb
uris: http://mirror.example/debian
suites: trixie
components: main contrib
signed-by: /etc/keys/a.gpg
`,
  );
  t.is(sourcesOfRelease([{ name: 'sources.list', text: lines }], 'noble', 'trixie'), '');
});

test('versions are compared numerically', (t) => {
  t.true(
    isAtLeastVersion('2.10.27', '2.10.23') &&
      isAtLeastVersion('2.10.23', '2.10.23') &&
      isAtLeastVersion('3.0.0-rc.1', '2.10.23'),
  );
  t.false(
    isAtLeastVersion('2.9.30', '2.10.23') ||
      isAtLeastVersion('2.10.3', '2.10.23') ||
      isAtLeastVersion('3.4.23+dfsg', '3.5.0'),
  );
});
