/**
 * Goal: what the README and the pages of docs/ show is what happens. Method: every example of a page runs, in order, in a directory
 * and on a cluster of the page's own, within a project as `npm init -y` makes it (CommonJS), with tsx. Arguments name pages; none: all of them.
 *
 * - ```console: `$ command`, then what it prints, standard output and error together. Any number stands for any other, with its
 *   unit, any width for any other, and a line `...` for any lines. One shell runs a whole page. `npx kvctl` is `kvctl`,
 *   which mostly runs in this process (in-process-kvctl.ts). `status` and some `bucket` commands print as at a terminal.
 *   `timeout -s INT 5` interrupts its command later if that has not yet printed as many lines as the page shows.
 * - ```ts and ```js: a block that begins with `import` begins a program, those behind it go on with it. Its types are checked strictly, and
 *   it runs where its last block stands, with tsx or node. It must end by itself. `console.log(x); // 42` says what is printed.
 * - With a first line `// session.mts` such a block is a file of that name, for a session to run. A block that begins
 *   `// session.mts, continued` is appended to it.
 * - Every program runs a second time, at the end of the page or before a `kvctl down`, and so does every command of the README and
 *   the tutorial. The exit code must be the same as the first time. The output may differ.
 * - `<!-- console`, up to `-->`: a session that readers do not see.
 * - The test starts a cluster for a page whose sessions have no `kvctl up`: of one node, unless the page is about replicas.
 *   `127.0.0.1:4222` stands for the address of the page's own, `/srv/demo` for its directory, and `8080` for a free port.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import t from '#tap';
import { hangGuardMs } from '../support/hang-guard.js';
import { examplesOf } from './blocks.js';
import { ExampleWorkspace, stopClustersSync } from './example-workspace.js';
import { type DocumentPage, PageRun } from './page.js';
import { Shell } from './shell.js';

/** A failure is about a line of a page, not about one of this test. */
const elsewhere = { at: null, stack: '' };

const root = mkdtempSync(join(tmpdir(), 'ringraft-documents-'));
const workshop = new ExampleWorkspace(root);
const removeRoot = (): void => rmSync(root, { recursive: true, force: true, maxRetries: 5 });
t.teardown(removeRoot);
// Shells and local clusters outlive their parent. This handler must run before tap's, which ends the process.
function onSignal(): void {
  Shell.stopAll();
  stopClustersSync(root);
  removeRoot();
  process.exit(130);
}
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.prependOnceListener(signal, onSignal);
  t.teardown(() => void process.off(signal, onSignal));
}

const docs = ['docs', 'docs/internals']
  .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)))
  .filter((path) => path.endsWith('.md'));
const named = process.argv.slice(2).map((path) => relative('.', resolve(path)));
const paths = named.length > 0 ? named : ['README.md', ...docs];

type Told = DocumentPage & { readonly path: string };
const pages: Told[] = [];
for (const path of paths) {
  try {
    const examples = examplesOf(readFileSync(path, 'utf8'));
    const isRepeatedWhole = path === 'README.md' || path === 'docs/tutorial.md';
    if (examples.length > 0) pages.push({ path, name: path.replace(/\W+/g, '-'), examples, isRepeatedWhole });
  } catch (error) {
    t.fail(`${path}: ${(error as Error).message}`);
  }
}
for (const { name, examples } of pages) {
  for (const example of examples) if (example.kind !== 'session') workshop.addProgram(name, example);
}
const mistakes = await workshop.checkTypes();

for (const page of pages) {
  const wrong = mistakes.get(page.name) ?? [];
  t.test(page.path, { timeout: hangGuardMs }, async (t) => {
    for (const { line, text } of wrong) t.fail(`${page.path}:${line}: ${text}`, { ...elsewhere });
    // Programs with type errors are not run.
    const examples = page.examples.filter(({ kind }) => wrong.length === 0 || kind === 'session');
    const differences = await new PageRun({ ...page, examples }, workshop).run();
    for (const { line, example, expected, printed } of differences) {
      t.fail(`${page.path}:${line}: ${example} prints something else`, { said: expected, printed, ...elsewhere });
    }
    if (wrong.length + differences.length === 0) t.pass('every example does what the page says');
  });
}
