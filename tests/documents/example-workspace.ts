/**
 * The environment of the examples: a project as `npm init -y` makes it, with this build's package installed.
 * The reader works in a directory below it.
 */
import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join, resolve } from 'node:path';
import { killLocalCluster } from '../../src/tools/local-cluster/index.js';
import { kvdNodeOption } from '../harness/runner/node-flags.js';
import { kvctlPath, kvdPath } from '../support/cluster.js';
import type { NamedFile, PageProgram } from './blocks.js';
import { InProcessKvctl } from './in-process-kvctl.js';

const checkout = resolve(dirname(kvctlPath), '..', '..');

/** As strict as the project's own options, except for rules that only a whole project can keep. */
const compilerOptions = {
  target: 'ES2026',
  lib: ['ES2026'],
  types: ['node'],
  module: 'NodeNext',
  moduleResolution: 'NodeNext',
  strict: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
  // Node runs a TypeScript file only if removing its types leaves valid JavaScript.
  erasableSyntaxOnly: true,
  verbatimModuleSyntax: true,
  skipLibCheck: true,
  allowJs: true,
  noEmit: true,
};

export type CompileError = { readonly line: number; readonly text: string };

export class ExampleWorkspace {
  readonly kvctl: InProcessKvctl;
  /** The reader's directory, which starts empty. */
  readonly directory: string;
  private readonly binDirectory: string;

  constructor(private readonly root: string) {
    this.binDirectory = join(root, 'bin');
    this.directory = join(root, 'demo');
    for (const name of ['bin', 'demo', 'sources', 'home', 'node_modules']) mkdirSync(join(root, name));
    for (const [name, path] of Object.entries({ kvctl: kvctlPath, kvd: kvdPath })) {
      const file = join(this.binDirectory, name);
      writeFileSync(file, `#!/bin/sh\nexec '${process.execPath}' '${path}' "$@"\n`);
      chmodSync(file, 0o755);
    }
    writeFileSync(join(root, 'package.json'), '{ "type": "commonjs" }\n');
    writeFileSync(join(root, 'sources', 'tsconfig.json'), JSON.stringify({ compilerOptions }));
    const modules = join(checkout, 'node_modules');
    const { dependencies } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
    const libraries = ['@types', 'express', 'express-session', 'keyv'];
    for (const name of [...libraries, ...Object.keys(dependencies).filter((each) => !each.includes('/'))]) {
      symlinkSync(join(modules, name), join(root, 'node_modules', name), 'dir');
    }
    symlinkSync(checkout, join(root, 'node_modules', 'ringraft'), 'dir');
    this.kvctl = new InProcessKvctl(this.environment);
  }

  /** No variable inherited from the caller may name another cluster. Extra certificates slow down every start of Node. */
  get environment(): NodeJS.ProcessEnv {
    const inheritedVariables = Object.entries(process.env).filter(
      ([name]) => !/^(KV|npm_|NATS_URL$|TAP|NODE_OPTIONS$|NODE_EXTRA_CA_CERTS$|FORCE_COLOR$)/.test(name),
    );
    const PATH = [this.binDirectory, dirname(process.execPath), process.env.PATH].join(delimiter);
    return {
      ...Object.fromEntries(inheritedVariables),
      PATH,
      HOME: join(this.root, 'home'),
      NO_COLOR: '1',
      TZ: 'UTC',
      npm_config_offline: 'true',
      npm_config_update_notifier: 'false',
      NODE_OPTIONS: kvdNodeOption,
    };
  }

  /** `page` is a name without spaces or slashes. */
  addProgram(page: string, example: PageProgram | NamedFile): void {
    const name = example.kind === 'file' ? example.name : 'program.mts';
    const file = join(this.root, 'sources', page, String(example.line), name);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `${example.text}\n`);
  }

  /**
   * Checks the types of all added programs together, because one run of the compiler takes as long as a run for a single page.
   * Returns the errors by page.
   */
  async checkTypes(): Promise<ReadonlyMap<string, readonly CompileError[]>> {
    const sources = join(this.root, 'sources');
    if (readdirSync(sources).every((name) => name === 'tsconfig.json')) return new Map();
    const compiler = join(checkout, 'node_modules', 'typescript', 'bin', 'tsc');
    const args = [compiler, '-p', sources, '--pretty', 'false'];
    const output = await new Promise<string>((done) => {
      execFile(process.execPath, args, { cwd: this.root }, (_, stdout, stderr) => done(stdout + stderr));
    });
    const errorsByPage = new Map<string, CompileError[]>();
    for (const [, page = '', line, text = ''] of output.matchAll(/^sources\/([^/]+)\/.*?\((\d+),\d+\): (.*)$/gm)) {
      errorsByPage.set(page, [...(errorsByPage.get(page) ?? []), { line: Number(line), text }]);
    }
    if (errorsByPage.size === 0 && output.trim() !== '') throw new Error(output);
    return errorsByPage;
  }
}

/** The state directories of the clusters that `kvctl up` started in this directory or below it. */
const stateDirectoriesBelow = (directory: string): readonly string[] =>
  readdirSync(directory, { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile() && entry.name === 'cluster.json')
    .map((entry) => entry.parentPath);

export async function stopClustersBelow(directory: string): Promise<void> {
  const stateDirectories = stateDirectoriesBelow(directory);
  await Promise.all(stateDirectories.map((stateDirectory) => killLocalCluster(stateDirectory)));
}

/** Stops the clusters synchronously, for a process that is exiting. */
export function stopClustersSync(directory: string): void {
  for (const stateDirectory of stateDirectoriesBelow(directory)) {
    spawnSync(process.execPath, [kvctlPath, '--state-dir', stateDirectory, 'down']);
  }
}
