/**
 * Goal: docs/internals/architecture.md names only files that exist and states the imports of each area, and every module
 * says what it is for.
 * Method: the page and its drawing are compared with the tree and with scripts/lint/layer-rules.mjs.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { pathToFileURL } from 'node:url';
import test from '#ava';

type Imports = Readonly<Record<string, readonly string[]>>;
type Rules = { readonly areas: Imports; readonly allowed: Imports };

const { areas, allowed } = (await import(
  pathToFileURL(join(process.cwd(), 'scripts', 'lint', 'layer-rules.mjs')).href
)) as Rules;
const read = (path: string): string => readFileSync(join(process.cwd(), path), 'utf8');
const page = read('docs/internals/architecture.md');

/** Returns the reason if a link's target is missing, or is not the file that its text names. */
function brokenLink({ text, target }: { readonly text: string; readonly target: string }): string | undefined {
  const path = posix.join('docs/internals', target);
  if (!existsSync(join(process.cwd(), path))) return `${path} does not exist`;
  const isFileName = /^[\w-]+\.\w+$/.test(text);
  return isFileName && posix.basename(path) !== text ? `${text} is a link to ${path}` : undefined;
}

const links = [...page.matchAll(/\[([^\]]+)\]\(([^)#]+)(?:#[^)]*)?\)/g)].map(([, text = '', target = '']) => ({
  text,
  target,
}));

test('every file that the page names exists', (t) => {
  t.true(links.length > 50);
  for (const link of links) t.is(brokenLink(link), undefined);
  for (const text of [page, read('docs/internals/architecture.svg')]) {
    for (const [path] of text.matchAll(/\b(?:src|scripts|tests|docs)\/[\w./-]*\w/g)) {
      t.true(existsSync(join(process.cwd(), path)), `${path} does not exist`);
    }
  }
});

test('every method that the page places in a file is declared there', (t) => {
  const steps = [...page.matchAll(/`(\w+)\.(\w+)` in \[[\w.-]+\]\(([^)]+)\)/g)];
  t.true(steps.length > 20);
  for (const [, className, method, target = ''] of steps) {
    const declaration = new RegExp(`class ${className}\\b.*^  (private |async )*${method}\\(`, 'ms');
    t.true(declaration.test(read(posix.join('docs/internals', target))), `${className}.${method}`);
  }
});

test('every module says in its index.ts what it is for, unless the page describes it as an entry point', (t) => {
  const entryPoints = ['tools/cli', 'tools/console'];
  for (const module of entryPoints) t.true(page.includes(`\`src/${module}\``), module);
  const undescribed = Object.keys(allowed).filter(
    (module) => !entryPoints.includes(module) && !read(`src/${module}/index.ts`).startsWith('/**'),
  );
  t.deepEqual(undescribed, []);
});

test('the table of areas lists the imports that the script allows', (t) => {
  const [, section = ''] = /^## Areas\n(.*?)^## /ms.exec(page) ?? [];
  const rows = [...section.matchAll(/^\| `(\w+)` \| .+ \| (.+) \|$/gm)];
  t.deepEqual(
    rows.map(([, area, imports]) => [area, imports]),
    Object.entries(areas).map(([area, imports]) => [area, imports.join(', ') || 'nothing']),
  );
});

test('the check finds a file that does not exist, and one that is another', (t) => {
  t.is(brokenLink({ text: 'turn.ts', target: '../../src/node/multiraft/event-loop/turn.ts' }), undefined);
  t.regex(brokenLink({ text: 'x.ts', target: '../../src/x.ts' }) ?? '', /does not exist/);
  t.regex(brokenLink({ text: 'x.ts', target: '../../src/node/multiraft/event-loop/turn.ts' }) ?? '', /is a link to/);
});
