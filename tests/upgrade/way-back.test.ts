/**
 * Goal: the advice of docs/upgrading.md keeps a downgrade to each release possible, and one feature level more prevents
 * it.
 * Method: the steps are read from the page and followed with real processes. A cluster goes from the release to today's
 * build and back, and is written to at every stage.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from '#tap';
import { packageRoot, supports } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/direct/index.js';
import { type ClusterMapAnswer, type LevelView, levelOf } from '../../src/protocol/wire/index.js';
import { allLed, runProgram, TestCluster } from '../support/cluster.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { until } from '../support/until.js';
import { connectTo } from './doors.js';
import { type Build, presentBuild, type Release, releasedBuild, releases } from './releases.js';

t.setTimeout(hangGuardMs);

/** How a level is held: by a variable of the nodes, or by a command whose last word ends with the level. */
type Hold = { readonly level: number } & ({ readonly variable: string } | { readonly command: string });

function adviceFor({ version }: Release): { readonly hold: Hold; readonly finish: string } {
  const page = readFileSync(join(packageRoot(), 'docs', 'upgrading.md'), 'utf8');
  const row = page.split('\n').find((line) => line.startsWith(`| ${version} |`)) ?? '';
  const [, , before = '', finish = ''] = row.split('|').map((cell) => cell.trim());
  const [, variable, command, level] = /^(?:set `(\w+)=|run `kvctl (.+=))(\d+)`/.exec(before) ?? [];
  if (variable !== undefined) return { hold: { variable, level: Number(level) }, finish };
  if (command !== undefined) return { hold: { command, level: Number(level) }, finish };
  throw new Error(`docs/upgrading.md does not say how to keep the way back to ${version} open`);
}

/** A cluster, and the expected value of every key that was written to it. */
class Site {
  private readonly written: { readonly bucket: string; readonly key: string; readonly value?: string }[] = [];
  private readonly buckets = ['default'];

  private constructor(
    readonly cluster: TestCluster,
    /** The environment of the nodes that are started from now on. */
    readonly environment: Record<string, string>,
  ) {}

  static async start(t: Test, released: Build): Promise<Site> {
    const environment = {};
    const cluster = await TestCluster.create({ kvd: released.kvd, shards: 2, environment });
    t.teardown(() => cluster.stop());
    const site = new Site(cluster, environment);
    await site.startNodes(cluster.nodeIds, released);
    await site.untilLevel(released.level);
    if (supports(released.level, 'leaderlessBuckets')) await site.addBucket('carts', '--mode=leaderless');
    if (supports(released.level, 'history')) await site.addBucket('versions', '--history=3');
    return site;
  }

  private async addBucket(name: string, setting: string): Promise<void> {
    await this.output('bucket', 'create', name, setting);
    this.buckets.push(name);
  }

  /** What today's kvctl prints, run in this process. */
  output(...args: string[]): Promise<string> {
    return this.cluster.output('--timeout', '2m', ...args);
  }

  /** What the build's kvctl prints. Throws where it fails. */
  async kvctl({ kvctl }: Build, ...args: string[]): Promise<string> {
    const all = [...this.cluster.target, '--timeout', '2m', ...args];
    const { code, stdout, stderr } = await runProgram(kvctl, all, { env: { NO_COLOR: '1' } });
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
    return stdout.toString();
  }

  private async startNodes(ids: readonly string[], { kvd }: Build): Promise<void> {
    const { cluster } = this;
    cluster.kvd = kvd;
    for (const id of ids) cluster.startNode(id);
    const hasStarted = (id: string) => cluster.logOf(id).includes('"serving"') || cluster.pidOf(id) === undefined;
    await until(`${ids.join(', ')} have started`, () => ids.every(hasStarted));
    const ended = ids.filter((id) => cluster.pidOf(id) === undefined);
    if (ended.length > 0) throw new Error(`nodes did not start:\n${ended.map((id) => cluster.logOf(id)).join('')}`);
    await this.untilMap('every shard has a leader', allLed);
  }

  /** Stops the nodes together, and starts the build on their directories. */
  async replace(ids: readonly string[], build: Build): Promise<void> {
    await Promise.all(ids.map((id) => this.cluster.signal(id, 'SIGTERM')));
    await this.startNodes(ids, build);
  }

  async hold(hold: Hold, build: Build): Promise<void> {
    if ('variable' in hold) this.environment[hold.variable] = String(hold.level);
    else await this.kvctl(build, ...`${hold.command}${hold.level}`.split(' '));
  }

  untilLevel(wanted: number): Promise<unknown> {
    return this.untilMap(`the level is ${wanted}`, ({ map }) => levelOf(map) === wanted);
  }

  private async untilMap(what: string, holds: (answer: ClusterMapAnswer) => boolean): Promise<void> {
    await this.withClient(await presentBuild(), (client) => until(what, async () => holds(await client.map())));
  }

  /** The manager's view once it has heard the level of every node. From then on only a hold keeps the level from rising. */
  levelView(): Promise<LevelView> {
    return until('the manager knows the level of every node', async () => {
      const { level } = JSON.parse(await this.output('cluster', 'settings', '-o', 'json')) as {
        level: LevelView;
      };
      return level.behind.length === 0 && level;
    });
  }

  get formats(): readonly number[] {
    const identityOf = (id: string) => readFileSync(join(this.cluster.dataDirectoryOf(id), 'identity.json'), 'utf8');
    return this.cluster.nodeIds.map((id) => JSON.parse(identityOf(id)).formatVersion);
  }

  private async withClient<T>(build: Build, use: (client: RingraftClient) => Promise<T>): Promise<T> {
    const client = await connectTo(this.cluster.nats.url, build);
    return use(client).finally(() => client.close());
  }

  /** Small and large values, values with a TTL, and deleted keys, in every bucket. */
  write(stage: string, build: Build): Promise<void> {
    return this.withClient(build, async (client) => {
      for (const bucket of this.buckets) {
        for (let at = 0; at < 8; at++) {
          const key = `${stage}.${at}`;
          const value = key.repeat(at === 0 ? 5000 : 1);
          await client.put(bucket, key, value, at === 1 ? { ttlMs: 86_400_000 } : {});
          if (at === 2) await client.delete(bucket, key);
          this.written.push(at === 2 ? { bucket, key } : { bucket, key, value });
        }
      }
    });
  }

  /** The keys that do not read as they were written. */
  wrongKeys(build: Build): Promise<readonly string[]> {
    return this.withClient(build, async (client) => {
      const wrong: string[] = [];
      for (const { bucket, key, value } of this.written) {
        if ((await client.get(bucket, key))?.value.toString() !== value) wrong.push(`${bucket} ${key}`);
      }
      return wrong;
    });
  }
}

/** Checks that the released kvctl restores what today's kvctl saves at the newest level. */
async function judgeSavedData(t: Test, site: Site, released: Build): Promise<void> {
  const exported = join(site.cluster.directory, 'export.ndjson');
  await site.output('export', exported);
  await site.kvctl(released, '-b', 'other', 'import', exported);
  t.equal(await site.output('-b', 'other', 'get', 'risen.3'), 'risen.3', "it imports today's export");
  if (!supports(released.level, 'backups')) return;
  const backups = join(site.cluster.directory, 'backups');
  await site.output('backup', 'create', backups);
  await site.kvctl(released, 'backup', 'restore', backups, 'default', '--as', 'restored');
  t.equal(await site.output('-b', 'restored', 'get', 'risen.3'), 'risen.3', "it restores today's backup");
}

for (const release of releases) {
  t.test(`the way back to ${release.version}`, async (t) => {
    const [released, present] = await Promise.all([releasedBuild(release), presentBuild()]);
    const { hold, finish } = adviceFor(release);
    const site = await Site.start(t, released);
    const { cluster } = site;
    const all = cluster.nodeIds;
    const onAll = (format: number) => all.map(() => format);
    await site.write('released', released);

    await site.hold(hold, released);
    for (const id of all) {
      await site.replace([id], present);
      await site.write(`upgraded-${id}`, present);
    }
    const { current, highest, heldAt } = await site.levelView();
    t.same([current, Math.min(highest, heldAt ?? highest)], [release.level, release.level], 'the level is held');
    t.same(site.formats, onAll(release.level), 'the directories keep their format');

    await site.replace(all, released);
    await site.write('rolled-back', released);
    t.same(await site.wrongKeys(released), [], 'the release reads everything after the rollback');

    // A release refuses to be held at a level that it does not know, so the command comes after the upgrade.
    const higher = { ...hold, level: hold.level + 1 };
    if ('variable' in higher) await site.hold(higher, present);
    await site.replace(all, present);
    if ('command' in higher) await site.hold(higher, present);
    await site.untilLevel(higher.level);
    t.same(site.formats, onAll(higher.level), 'one level higher, the directories get another format');
    await cluster.signal('n3', 'SIGTERM');
    cluster.kvd = released.kvd;
    t.equal(await cluster.startNode('n3').exited, 1, 'and the release does not start');
    t.match(
      cluster.logOf('n3'),
      new RegExp(`has data format ${higher.level}, this kvd reads (1 to )?${release.level}`),
      'it says why',
    );

    if ('variable' in hold) {
      await site.hold(hold, present);
      cluster.kvd = present.kvd;
      t.equal(await cluster.startNode('n3').exited, 2, 'the variable does not lower the level again');
      t.match(
        cluster.logOf('n3'),
        `${hold.variable} is ${hold.level}, but the data directory has feature level`,
        'kvd says why',
      );
      t.equal(finish, 'remove the variable, and restart node by node', 'the page says how to finish');
      delete site.environment[hold.variable];
      for (const id of [...all].reverse()) await site.replace([id], present);
    } else {
      await site.replace(['n3'], present);
      await site.output(...(/^run `kvctl (.+)`$/.exec(finish)?.[1] ?? '').split(' '));
    }
    await site.untilLevel(present.level);
    t.match(await site.levelView(), { current: present.level, heldAt: null }, 'the upgrade is finished');
    await site.write('risen', released);
    t.same(await site.wrongKeys(released), [], 'the released client reads everything at the newest level');
    await judgeSavedData(t, site, released);
  });
}
