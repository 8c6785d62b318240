/**
 * Goal: Go and C programs written for JetStream's key-value buckets can use Ringraft buckets by setting only the
 * domain.
 * Method: such programs, built with Debian's client packages, run against a real cluster, and every printed line is
 * checked. Needs `apt-get install golang-go golang-github-nats-io-go-nats-dev gcc libc6-dev libnats-dev`; a missing
 * language is skipped.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { allNew, TestCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { freePort } from '../../support/nats-server.js';

type Language = {
  readonly compiler: string;
  readonly source: string;
  /** A path that exists if the client library is installed. */
  readonly client: string;
  readonly args: (source: string, binary: string) => readonly string[];
  readonly prints: string;
};

const goPackages = '/usr/share/gocode';

const languages: Readonly<Record<string, Language>> = {
  Go: {
    compiler: 'go',
    source: 'jetstream-go-client.go',
    client: join(goPackages, 'src', 'github.com', 'nats-io', 'nats.go'),
    args: (source, binary) => ['build', '-o', binary, source],
    prints: `a bucket that is not there: nats: bucket not found
making it: nats: there is no bucket nowhere; an administrator makes it: kvctl bucket create nowhere, or sets jetstreamManagesBuckets
making one that is there: orders
get: true
get: two chairs, its revision: true, written in 1970
create again: true
update, too late: true
revisions rise: true
delete, too late: true
get: true
create after delete: <nil>
keys: nats: no keys found
keys: [go.a] <nil>
watch: one, then the marker: true
watch: go.a KeyValueDeleteOp
`,
  },
  C: {
    compiler: 'gcc',
    source: 'jetstream-c-client.c',
    client: '/usr/include/nats/nats.h',
    args: (source, binary) => ['-o', binary, source, '-lnats'],
    prints: `a bucket that is not there: Not Found
a bucket: OK
get: Not Found
create: OK
create again: Error
get: OK
two chairs, its revision: 1
update: OK
update, too late: Error
delete: OK
get: Not Found
create after delete: OK
purge: OK
put: OK
keys: OK
1 key: c.a
watch: OK
c.a is one
delete: OK
c.a is deleted: 1
`,
  },
};

function lacking({ compiler, client }: Language): string | false {
  if (spawnSync(compiler, ['--help']).error !== undefined) return `${compiler} is not installed`;
  return existsSync(client) ? false : `${client} is not there`;
}

t.setTimeout(hangGuardMs);

const directory = mkdtempSync(join(tmpdir(), 'ringraft languages '));
let cluster: TestCluster | undefined;
t.teardown(async () => {
  await cluster?.stop();
  rmSync(directory, { recursive: true, force: true });
});

for (const [name, language] of Object.entries(languages)) {
  t.test(`a program in ${name} for JetStream, given the domain`, { skip: lacking(language) }, async (t) => {
    const { compiler, source, args, prints } = language;
    const binary = join(directory, compiler);
    const env = {
      ...process.env,
      GOPATH: goPackages,
      GO111MODULE: 'off',
      GOCACHE: join(directory, 'cache'),
      GOFLAGS: '',
    };
    const path = join(process.cwd(), 'tests', 'long', 'system', source);
    const built = spawnSync(compiler, args(path, binary), { env, encoding: 'utf8' });
    t.equal(built.status, 0, built.stderr);
    const buckets = [{ name: 'orders', id: 1 }];
    const leaf = `127.0.0.1:${await freePort()}`;
    const settings = { jetstreamDomain: 'ringraft', jetstreamLeafServers: [`nats://${leaf}`], buckets };
    cluster ??= await TestCluster.start({ shards: 2, natsConfig: `leafnodes { listen: "${leaf}" }`, settings });
    await cluster.untilLed(allNew);
    const ran = spawnSync(binary, [cluster.nats.url], { encoding: 'utf8' });
    t.equal(ran.stdout, prints);
    t.equal(ran.status, 0);
  });
}
