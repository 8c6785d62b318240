/** Checks of the package as users have it: installed into a directory's node_modules by `npm install`. */
import { execFile } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { createUser } from 'nkeys.js';
import type { Test } from 'tap';
import { packageRoot } from '../../../src/base/index.js';
import { S3Server, s3Env } from '../backup/s3-server.js';
import { withExtraCertificates } from '../extra-certificates.js';
import { brokenLinksIn } from '../markdown-links.js';
import { inDirectory } from '../temporary-directory.js';

const root = packageRoot();

export const readJson = <T>(path: string): T => JSON.parse(readFileSync(path, 'utf8')) as T;

type ShellCommandResult = { readonly code: number | string; readonly stdout: string; readonly stderr: string };

/** The environment of a user's shell, without the variables that the npm running the tests sets for its scripts. */
const shellEnvironment = (): NodeJS.ProcessEnv => {
  const userVariables = Object.entries(process.env).filter(([name]) => !/^(npm_|NATS_URL$|KVCTL_)/.test(name));
  return withExtraCertificates(Object.fromEntries(userVariables));
};

export const runCommand = (cwd: string, command: string, ...args: string[]): Promise<ShellCommandResult> =>
  new Promise((resolve) => {
    execFile(command, args, { cwd, env: shellEnvironment(), maxBuffer: 64 << 20 }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : (error.code ?? 1), stdout, stderr }),
    );
  });

/** Runs npm, and reports its output if it fails. */
export async function npm(cwd: string, ...args: string[]): Promise<void> {
  const { code, stderr } = await runCommand(cwd, 'npm', ...args, '--no-audit', '--no-fund', '--loglevel=error');
  if (code !== 0) throw new Error(`npm ${args.join(' ')} failed: ${stderr}`);
}

export const install = (cwd: string, source: string): Promise<void> => npm(cwd, 'install', '--prefer-offline', source);

/** The relative paths of all files below a directory. */
export const filesIn = (directory: string): readonly string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(directory.length + 1));

export const bytesIn = (directory: string): number =>
  filesIn(directory).reduce((sum, path) => sum + statSync(join(directory, path)).size, 0);

const program = (name: string): string => `import { connect as connectNats } from 'nats';
import { connect, isRingraftError, json } from '${name}';
import { Kvm } from '${name}/kv';

type Cart = { apples: number };
const store = await connect({ servers: process.argv[2] as string });
const carts = store.bucket('default', { codec: json<Cart>() });
await carts.put('alice', { apples: 2 });
const apples: number | undefined = (await carts.get('alice'))?.value.apples;
const refused: unknown = await carts.create('alice', { apples: 3 }).catch((error: unknown) => error);
console.log(apples, isRingraftError(refused) && refused.code);
const nats = await connectNats({ servers: process.argv[2] as string });
const entry = await (await new Kvm(nats).open('default')).get('alice');
console.log(entry?.json<Cart>().apples);
await nats.close();
await store.close();
`;

/** Checks that a program using the library type-checks under both module resolutions, and runs correctly. */
export async function checkLibrary(t: Test, directory: string, name: string, server: string): Promise<void> {
  // The compiler and the types of Node, as a project has them; nothing else.
  for (const packageName of ['@types/node', 'undici-types']) {
    cpSync(join(root, 'node_modules', packageName), join(directory, 'node_modules', packageName), { recursive: true });
  }
  writeFileSync(join(directory, 'program.mts'), program(name));
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  for (const [module, moduleResolution] of [
    ['esnext', 'bundler'],
    ['nodenext', 'nodenext'],
  ]) {
    const compilerOptions = { module, moduleResolution, target: 'es2022', strict: true, skipLibCheck: false };
    writeFileSync(join(directory, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['program.mts'] }));
    const { code, stdout } = await runCommand(directory, process.execPath, compiler, '-p', directory);
    t.equal(code, 0, `${name} has types for ${moduleResolution}: ${stdout}`);
  }
  const { stdout, stderr } = await runCommand(directory, process.execPath, 'program.mjs', server);
  t.equal(stdout.trim(), '2 CONFLICT\n2', `a program that imports ${name}: ${stderr}`);
}

/** A configuration file and a seed make the client load the parts that it loads only on demand. */
const bundledProgram = (name: string): string => `import { connect } from '${name}';
import { Kvm } from '${name}/kv';

async function main([servers, nkeySeed]) {
  const store = await connect({ config: 'client.json', servers, nkeySeed });
  await store.bucket('default').put('bundled', typeof Kvm);
  console.log(String((await store.bucket('default').get('bundled')).value));
  await store.close();
}
main(process.argv.slice(2));
`;

/** Checks that a program which esbuild has bundled, in either format, works where no package is installed. */
export const checkBundles = (t: Test, directory: string, name: string, server: string): Promise<void> =>
  inDirectory('bundled', async (bundleDirectory) => {
    writeFileSync(
      join(bundleDirectory, 'client.json'),
      '{ "cluster": "main", "nodes": [{ "id": "n1" }], "replication": 1 }',
    );
    const seed = Buffer.from(createUser().getSeed()).toString();
    for (const [format, file] of [
      ['cjs', 'program.cjs'],
      ['esm', 'program.mjs'],
    ] as const) {
      const stdin = { contents: bundledProgram(name), resolveDir: directory };
      await build({ stdin, outfile: join(bundleDirectory, file), format, bundle: true, platform: 'node' });
      const { stdout, stderr } = await runCommand(bundleDirectory, process.execPath, file, server, seed);
      t.equal(stdout, 'function\n', `${name} works in a bundle as ${format}: ${stderr}`);
    }
  });

/** The installed kvctl finds the AWS SDK. */
async function checkS3(t: Test, directory: string): Promise<void> {
  const server = await S3Server.start();
  try {
    const variables = Object.entries({ ...s3Env, AWS_ENDPOINT_URL_S3: server.url }).map((pair) => pair.join('='));
    const kvctl = join(directory, 'node_modules', '.bin', 'kvctl');
    const { code, stderr } = await runCommand(
      directory,
      'env',
      ...variables,
      kvctl,
      'backup',
      'create',
      's3://backups',
    );
    t.equal(code, 0, stderr);
    t.match([...server.objects.keys()].join(), 'manifest.json');
  } finally {
    await server.stop();
  }
}

/** From an empty directory to a cluster that serves, with the installed kvctl; `work` gets its URL. */
export async function checkPrograms(
  t: Test,
  directory: string,
  work: (server: string) => Promise<void>,
): Promise<void> {
  const kvctl = (...args: string[]): Promise<ShellCommandResult> =>
    runCommand(directory, join(directory, 'node_modules', '.bin', 'kvctl'), ...args);
  const { version } = readJson<{ version: string }>(join(root, 'package.json'));
  t.equal((await kvctl('--version')).stdout.trim(), version);
  try {
    const upResult = await kvctl('up');
    t.equal(upResult.code, 0, upResult.stderr);
    t.equal((await kvctl('put', 'greeting', 'hello')).code, 0);
    t.equal((await kvctl('get', 'greeting')).stdout, 'hello');
    await runCommand(directory, 'git', 'init');
    const status = await runCommand(directory, 'git', 'status', '--short', '--ignored', '.ringraft');
    t.equal(status.stdout, '!! .ringraft/\n', 'git ignores the state of the cluster');
    const scripts = join(directory, 'node_modules', 'ringraft', 'scripts', 'partition');
    t.match(await runCommand(directory, join(scripts, 'ls')), { code: 0, stderr: 'no active faults' });
    await checkS3(t, directory);
    await work(upResult.stdout.trim());
  } finally {
    t.equal((await kvctl('down')).code, 0);
  }
}

/** The tour needs nothing of the checkout, such as the cities of `npm start`. */
export async function checkTour(t: Test, directory: string): Promise<void> {
  const kvctl = join(directory, 'node_modules', '.bin', 'kvctl');
  const { code, stdout, stderr } = await runCommand(directory, kvctl, 'demo', '--records', '500');
  t.equal(code, 0, stderr);
  t.match(stdout, /500 of 500 records correct/);
}

/** Checks that nothing is installed that is needed only to develop the store. */
export function checkContents(t: Test, directory: string): void {
  const files = filesIn(join(directory, 'node_modules', 'ringraft'));
  const unwantedFiles = files.filter((path) =>
    /^tests\/|^docs\/internals\/|\.test\.|\.map$|cities|(?<!\.d)\.ts$/.test(path),
  );
  t.same(unwantedFiles, [], 'no tests, sources, internal pages or data sets');
  const pages = files.filter((path) => path.endsWith('.md'));
  const brokenLinks = brokenLinksIn(pages, join(directory, 'node_modules', 'ringraft'));
  t.same(brokenLinks, [], 'the links and pictures of the shipped pages resolve');
  const licences = [
    'LICENSE',
    'dist/bin/LICENSES.txt',
    'dist/console/LICENSES.txt',
    'dist/s3/LICENSES.txt',
    'dist/leveldb/LICENSE.leveldb',
    'dist/sbom.cdx.json',
  ];
  t.same(
    licences.filter((path) => !files.includes(path)),
    [],
    'licences, also of what is bundled',
  );
}
