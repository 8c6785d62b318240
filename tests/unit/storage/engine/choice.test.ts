/**
 * Goal: a state is opened with the engine that wrote it, and a new state gets an engine on every machine. Method:
 * directories written by each engine, and a process in which the RocksDB binding does not load, as on an unsupported
 * platform.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { chooseEngine, type EngineType, engineTypes, openEngine } from '../../../../src/storage/engine/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const engineModule = pathToFileURL(join(packageRoot(), 'dist', 'src', 'storage', 'engine', 'index.js')).href;

/** Returns the result of `chooseEngine`, or its error message, in a process without RocksDB. */
function chosenWithoutRocksdb(
  asked: EngineType | undefined,
  path: string,
): { type?: string; rocksdbLoadError?: string } | string {
  const program = `import { chooseEngine } from ${JSON.stringify(engineModule)};
    const said = await chooseEngine(${JSON.stringify(asked)}, [${JSON.stringify(path)}]).catch(({ message }) => message);
    console.log(JSON.stringify(said));`;
  const env = { ...process.env, ROCKSDB_PREBUILD: join(path, 'nothing') };
  return JSON.parse(execFileSync(process.execPath, ['--input-type=module', '-e', program], { env, encoding: 'utf8' }));
}

/** Returns the chosen engine, or the error's message, in a process that first runs `setUp`. */
function chosenAfter(setUp: string, path: string): string {
  const program = `import { chooseEngine } from ${JSON.stringify(engineModule)};
    ${setUp};
    process.stdout.write(await chooseEngine(undefined, [${JSON.stringify(path)}]).then(({ type }) => type, String));`;
  return execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' });
}

async function written(directory: string, type: EngineType): Promise<string> {
  const path = join(directory, type);
  const engine = openEngine(type, path);
  await engine.open();
  await engine.close();
  return path;
}

test('without a configured engine a state keeps the one that wrote it, and a new state gets RocksDB', (t) =>
  inDirectory('choice', async (directory) => {
    t.deepEqual(await chooseEngine(undefined, [join(directory, 'new')]), { type: 'rocksdb' });
    for (const type of engineTypes) {
      const path = await written(directory, type);
      t.deepEqual(await chooseEngine(undefined, [join(directory, 'new'), path]), { type });
    }
  }));

test('if RocksDB does not load, a new state gets the other engine and the reason is reported', (t) =>
  inDirectory('choice', async (directory) => {
    t.like(chosenWithoutRocksdb(undefined, join(directory, 'new')), { type: 'classic-level' });
    t.regex(
      JSON.stringify(chosenWithoutRocksdb(undefined, join(directory, 'new'))),
      /"rocksdbLoadError":"No native build/,
    );
  }));

test('a RocksDB build that the system cannot load is reported as the reason', (t) =>
  inDirectory('choice', async (directory) => {
    const builds = join(directory, 'nothing', 'prebuilds', `${process.platform}-${process.arch}`);
    mkdirSync(builds, { recursive: true });
    writeFileSync(join(builds, 'node.napi.node'), 'no library');
    const chosen = chosenWithoutRocksdb(undefined, directory);
    t.like(chosen, { type: 'classic-level' });
    t.regex(JSON.stringify(chosen), /"rocksdbLoadError":"[^"]*node\.napi\.node/);
  }));

test('if RocksDB is required and does not load, that is an error without a fallback', (t) =>
  inDirectory('choice', async (directory) => {
    const path = await written(directory, 'rocksdb');
    t.regex(String(chosenWithoutRocksdb(undefined, path)), /was written by RocksDB, which cannot be loaded/);
    t.regex(String(chosenWithoutRocksdb('rocksdb', join(directory, 'new'))), /^engine\.type is rocksdb, which cannot/);
  }));

test('a module in NODE_OPTIONS does not affect the choice', (t) =>
  inDirectory('choice', async (directory) => {
    const agent = join(directory, 'agent.cjs');
    writeFileSync(agent, "throw new Error('the port is in use');");
    const setUp = `process.env.NODE_OPTIONS = ${JSON.stringify(`--require ${agent}`)}`;
    t.is(chosenAfter(setUp, join(directory, 'new')), 'rocksdb');
  }));

test('a probe that fails for another reason than the build chooses no engine, and one that crashes chooses LevelDB', (t) =>
  inDirectory('choice', async (directory) => {
    const program = join(directory, 'node');
    const chosenWith = (script: string): string => {
      writeFileSync(program, `#!/bin/sh\nulimit -c 0\n${script}\n`, { mode: 0o755 });
      return chosenAfter(`process.execPath = ${JSON.stringify(program)}`, join(directory, 'new'));
    };
    for (const script of [
      'exit 9',
      'kill -ABRT $$',
      'echo loading; kill -KILL $$',
      'echo loading; echo "cannot open shared object file: Too many open files"; exit 1',
      'echo loading; echo "failed to map segment from shared object"; exit 1',
    ])
      t.regex(chosenWith(script), /^Error: cannot test whether RocksDB loads: /, script);
    t.is(chosenWith('echo loading; kill -ABRT $$'), 'classic-level');
  }));
