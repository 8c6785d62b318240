/**
 * A real Prometheus for tests: the machine's own, or else Debian's package, unpacked into the checkout without
 * installing it.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageRoot } from '../../../src/base/index.js';
import { freePorts, programPath } from '../../../src/tools/local-cluster/index.js';

const unpackedDirectory = join(packageRoot(), '.build', 'prometheus');
const unpackedBinDirectory = join(unpackedDirectory, 'usr', 'bin');

/** Returns undefined if the program is neither on this machine nor available from apt. */
export function findProgram(name: 'prometheus' | 'promtool'): string | undefined {
  const installedPath = programPath(name, process.env);
  if (installedPath !== undefined) return installedPath;
  const path = join(unpackedBinDirectory, name);
  if (!existsSync(path)) unpack();
  return existsSync(path) ? path : undefined;
}

function unpack(): void {
  mkdirSync(unpackedDirectory, { recursive: true });
  const options = { cwd: unpackedDirectory, stdio: 'ignore' } as const;
  if (spawnSync('apt-get', ['download', 'prometheus'], options).status !== 0) {
    spawnSync('apt-get', ['update'], options);
    spawnSync('apt-get', ['download', 'prometheus'], options);
  }
  const archive = readdirSync(unpackedDirectory).find((name) => name.endsWith('.deb'));
  if (archive !== undefined) spawnSync('dpkg', ['-x', archive, '.'], options);
}

export type Series = { readonly metric: Readonly<Record<string, string>>; readonly value: readonly [number, string] };

export class Prometheus {
  private constructor(
    private readonly url: string,
    private readonly child: ChildProcess,
  ) {}

  /**
   * Scrapes `target` every three seconds, because a scrape waits for unresponsive nodes, and evaluates the rules every
   * second.
   */
  static async start(program: string, directory: string, target: string, ruleFile: string): Promise<Prometheus> {
    const [port] = await freePorts(1);
    const config = {
      global: { scrape_interval: '3s', scrape_timeout: '3s', evaluation_interval: '1s' },
      rule_files: [ruleFile],
      scrape_configs: [{ job_name: 'ringraft', static_configs: [{ targets: [target] }] }],
    };
    // JSON is YAML.
    writeFileSync(join(directory, 'prometheus.yml'), JSON.stringify(config));
    const flags = [
      `--config.file=prometheus.yml`,
      '--storage.tsdb.path=data',
      `--web.listen-address=127.0.0.1:${port}`,
    ];
    const child = spawn(program, flags, { cwd: directory, stdio: 'ignore' });
    const prometheus = new Prometheus(`http://127.0.0.1:${port}`, child);
    while (!(await prometheus.isReady())) {
      if (child.exitCode !== null) throw new Error(`prometheus ended with exit code ${child.exitCode}`);
      await sleep(100);
    }
    return prometheus;
  }

  private isReady(): Promise<boolean> {
    return fetch(`${this.url}/-/ready`).then(
      ({ ok }) => ok,
      () => false,
    );
  }

  private async getJson(
    path: string,
  ): Promise<{ readonly status: string; readonly error?: string; readonly data: never }> {
    return (await (await fetch(`${this.url}/api/v1/${path}`)).json()) as never;
  }

  async query(expression: string): Promise<readonly Series[]> {
    const { status, error, data } = await this.getJson(`query?query=${encodeURIComponent(expression)}`);
    if (status !== 'success') throw new Error(`${expression}: ${error}`);
    return (data as { readonly result: readonly Series[] }).result;
  }

  /** Names of the alerts that fire now. */
  async firingAlerts(): Promise<ReadonlySet<string>> {
    const { data } = await this.getJson('alerts');
    const { alerts } = data as {
      readonly alerts: readonly { readonly state: string; readonly labels: { readonly alertname: string } }[];
    };
    return new Set(alerts.filter(({ state }) => state === 'firing').map(({ labels }) => labels.alertname));
  }

  async stop(): Promise<void> {
    const ended = new Promise((resolve) => this.child.once('exit', resolve));
    this.child.kill();
    await ended;
  }
}
