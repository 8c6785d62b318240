/**
 * Goal: every link in the root pages and in docs/ resolves, and every page that a source file names exists. Method:
 * files are looked up in the tree, and anchors among the headings of the target page, by GitHub's rules.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import test from '#ava';

const read = (path: string): string => readFileSync(join(process.cwd(), path), 'utf8');
const pagesIn = (folder: string): readonly string[] =>
  readdirSync(join(process.cwd(), folder))
    .filter((name) => name.endsWith('.md'))
    .map((name) => posix.join(folder, name));
const pages = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  ...['docs', 'docs/internals', 'docs/examples/shop'].flatMap(pagesIn),
];

const withoutBlocks = (page: string): string => page.replaceAll(/^( *)(`{3,}|~{3,}).*\n[\s\S]*?^\1\2.*$/gm, '');
const withoutCode = (page: string): string => withoutBlocks(page).replaceAll(/(`+)(?!`)[\s\S]*?[^`]\1(?!`)/g, 'code');

/**
 * GitHub's rules: letters, digits, `_` and `-` stay, in lower case; a space becomes `-`; a repeated name gets a number.
 */
function anchorsOf(page: string): ReadonlySet<string> {
  const anchors = new Set<string>();
  for (const [, heading = ''] of withoutBlocks(page).matchAll(/^#{1,6} +(.+?)(?: +#+)? *$/gm)) {
    const text = heading.replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1');
    const name = text
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{M}\p{N}\p{Pc} -]/gu, '')
      .replaceAll(' ', '-');
    let numbered = name;
    for (let count = 1; anchors.has(numbered); count += 1) numbered = `${name}-${count}`;
    anchors.add(numbered);
  }
  for (const [, id = ''] of page.matchAll(/<a (?:id|name)="([^"]+)"/g)) anchors.add(id);
  return anchors;
}

/** The link targets within this repository: `[text](target)`, images too, and `[text]: target`. */
function linksIn(page: string): readonly string[] {
  const text = withoutCode(page);
  const inline = text.matchAll(/\]\(\s*<?([^)\s>]+)>?(?:\s+"[^"]*")?\s*\)/g);
  const named = text.matchAll(/^ {0,3}\[[^\]]+\]: +<?([^\s>]+)/gm);
  return [...inline, ...named].map(([, target = '']) => target).filter((target) => !/^[a-z][a-z\d+.-]*:/i.test(target));
}

/** Returns why a link of the page `from` is broken, or undefined if it resolves. */
function brokenLink(from: string, link: string): string | undefined {
  const [file = '', anchor] = link.split('#');
  const path = file === '' ? from : posix.join(posix.dirname(from), decodeURI(file));
  if (path.startsWith('..') || !existsSync(join(process.cwd(), path))) return `${from}: there is no ${path}`;
  if (anchor === undefined || !path.endsWith('.md')) return undefined;
  return anchorsOf(read(path)).has(decodeURI(anchor)) ? undefined : `${from}: ${path} has no heading #${anchor}`;
}

const sourcesIn = (folder: string): readonly string[] =>
  readdirSync(join(process.cwd(), folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(?:ts|mjs|md|proto)$/.test(name))
    .map((name) => posix.join(folder, name));

test('every link in the root pages and in docs resolves', (t) => {
  const links = pages.flatMap((page) => linksIn(read(page)).map((link) => ({ page, link })));
  t.true(links.length > 100);
  t.deepEqual(
    links.flatMap(({ page, link }) => brokenLink(page, link) ?? []),
    [],
  );
});

test('every page of docs that a source names exists', (t) => {
  const own = 'tests/unit/links-document.test.ts';
  const named = ['src', 'scripts', 'tests']
    .flatMap(sourcesIn)
    .filter((path) => path !== own)
    .flatMap((path) => [...read(path).matchAll(/\bdocs\/[\w-]+\.md\b/g)].map(([page]) => ({ path, page })));
  t.true(named.length > 20);
  t.deepEqual(
    named.filter(({ page }) => !existsSync(join(process.cwd(), page))),
    [],
  );
});

test('the check finds a missing page and a missing heading', (t) => {
  t.is(brokenLink('docs/errors.md', '#not_found'), undefined);
  t.is(brokenLink('README.md', 'docs/errors.md#not_found'), undefined);
  t.regex(brokenLink('docs/errors.md', '#nothing') ?? '', /docs\/errors.md has no heading #nothing/);
  t.regex(brokenLink('docs/errors.md', 'nowhere.md') ?? '', /there is no docs\/nowhere.md/);
  t.regex(brokenLink('README.md', '../README.md') ?? '', /there is no/);
});

test("anchors follow GitHub's rules, and code is not taken for a link", (t) => {
  const page =
    '# At 80 % of `a_b`\n```\n# no heading\n[x](y.md)\n```\n## [Twice](x.md)!\n## Twice\n`[a](b.md)` [c](d.md#e) ![f](g.svg) [h](https://i.example)';
  t.deepEqual([...anchorsOf(page)], ['at-80--of-a_b', 'twice', 'twice-1']);
  t.deepEqual(linksIn(page), ['x.md', 'd.md#e', 'g.svg']);
});
