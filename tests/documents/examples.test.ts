/**
 * Goal: what the README and the manual show is what happens to a reader who follows them. Method: the examples of the README, and then
 * those of each page in the order of the index, run in one shell and on one cluster, within a project as `npm init -y` makes it
 * (CommonJS). Arguments name the pages to run instead.
 *
 * - ```console: `$ command`, then what it prints, standard output and error together. Any number stands for any other, with its
 *   unit, any width for any other, and a line `...` for any lines. The command must exit with 0. `npx kvctl` is `kvctl`,
 *   which mostly runs in this process (in-process-kvctl.ts). `status` and some `bucket` commands print as at a terminal.
 *   A last line `^C` interrupts the command once it has printed the lines before.
 * - ```ts and ```js: a block that begins with `import` begins a program, those behind it go on with it. Its types are checked strictly, and
 *   it runs where its last block stands. It must end by itself. `console.log(x); // 42` says what is printed.
 * - With a first line `// session.mts` such a block is a file of that name, for a session to run. A block that begins
 *   `// session.mts, continued` is appended to it.
 * - Every program runs a second time, at the end of the page or before a `kvctl down`, and so does every command of the README and
 *   the tutorial. The output may then differ.
 * - A page must leave a healthy cluster and no background job behind. between-commands.ts has the waits that no page shows.
 * - `4222` stands for the cluster's port, `/srv/demo` for the reader's directory, and `8080` for a free port.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import t from '#tap';
import { hangGuardMs } from '../support/hang-guard.js';
import { linksIn } from '../support/markdown-links.js';
import { examplesOf } from './blocks.js';
import { ExampleWorkspace, stopClustersSync } from './example-workspace.js';
import { type DocumentPage, Reader } from './reader.js';
import { Shell } from './shell.js';

/** A failure is about a line of a page, not about one of this test. */
const elsewhere = { at: null, stack: '' };

const root = mkdtempSync(join(tmpdir(), 'ringraft-documents-'));
const workshop = new ExampleWorkspace(root);
const removeRoot = (): void => rmSync(root, { recursive: true, force: true, maxRetries: 5 });
const reader = new Reader(workshop);
t.teardown(() => reader.stop().finally(removeRoot));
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

const manual = new Set(linksIn(readFileSync('docs/README.md', 'utf8')).map((name) => join('docs', name)));
const named = process.argv.slice(2).map((path) => relative('.', resolve(path)));
const paths = named.length > 0 ? named : ['README.md', ...manual];

const pages: (DocumentPage & { readonly name: string })[] = [];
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
    const differences = await reader.follow({ ...page, examples });
    for (const { line, example, expected, printed } of differences) {
      t.fail(`${page.path}:${line}: ${example} prints something else`, { said: expected, printed, ...elsewhere });
    }
    if (wrong.length + differences.length === 0) t.pass('every example does what the page says');
  });
}
