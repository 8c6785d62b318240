/**
 * Goal: every link in the root pages and in docs/ resolves, and every page that a source file names exists. Method:
 * files are looked up in the tree, and anchors among the headings of the target page, by GitHub's rules.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import test from '#ava';
import { anchorsOf, brokenLinkReason, brokenLinksIn, linksIn } from '../support/markdown-links.js';

const read = (path: string): string => readFileSync(join(process.cwd(), path), 'utf8');
const pagesIn = (folder: string): readonly string[] =>
  readdirSync(join(process.cwd(), folder))
    .filter((name) => name.endsWith('.md'))
    .map((name) => posix.join(folder, name));
const pages = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'tests/unit/pitfalls.md',
  ...['docs', 'docs/internals', 'docs/examples/shop'].flatMap(pagesIn),
];

const sourcesIn = (folder: string): readonly string[] =>
  readdirSync(join(process.cwd(), folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => /(?:\.(?:tsx?|mjs|md|proto|ya?ml|service|sh|pl)|Dockerfile)$/.test(name))
    .map((name) => posix.join(folder, name));

/** The pages that the messages and deploy files of releases name, each with what its reader looks for there. */
const namedByReleases = {
  'docs/deployment.md': /systemd[\s\S]*Kubernetes/,
  'docs/metrics.md': /\(operations\.md#alerts\)/,
  'docs/operations.md': /^#+ .*damaged/m,
  'docs/performance.md': /MALLOC_MMAP_THRESHOLD_/,
};

test('every link in the root pages and in docs resolves', (t) => {
  t.true(pages.flatMap((page) => linksIn(read(page))).length > 100);
  t.deepEqual(brokenLinksIn(pages), []);
});

test('every page and heading of docs that a source names exists', (t) => {
  const own = 'tests/unit/links-document.test.ts';
  const named = [...['src', 'scripts', 'tests'].flatMap(sourcesIn), '.ci/run']
    .filter((path) => path !== own)
    .flatMap((path) =>
      [...read(path).matchAll(/\bdocs\/[\w/-]+\.md\b(?:#[\w-]+)?/g)].map(([link]) => ({ path, link })),
    );
  t.true(named.length > 20);
  t.deepEqual(
    named.filter(({ link }) => brokenLinkReason('README.md', link) !== undefined),
    [],
  );
});

test('the pages that released programs name still lead to their subject', (t) => {
  for (const [page, subject] of Object.entries(namedByReleases)) t.true(subject.test(read(page)), page);
});

test('the index lists every page of the manual, and CONTRIBUTING every internal page', (t) => {
  const unlisted = (folder: string, index: string) => {
    const listed = [index, ...linksIn(read(index)).map((link) => posix.join(posix.dirname(index), link))];
    return pagesIn(folder).filter((page) => !listed.includes(page));
  };
  t.deepEqual(unlisted('docs', 'docs/README.md'), []);
  t.deepEqual(unlisted('docs/internals', 'CONTRIBUTING.md'), []);
});

test('the check finds a missing page and a missing heading', (t) => {
  t.is(brokenLinkReason('docs/errors.md', '#not_found'), undefined);
  t.is(brokenLinkReason('README.md', 'docs/errors.md#not_found'), undefined);
  t.regex(brokenLinkReason('docs/errors.md', '#nothing') ?? '', /docs\/errors.md has no heading #nothing/);
  t.regex(brokenLinkReason('docs/errors.md', 'nowhere.md') ?? '', /there is no docs\/nowhere.md/);
  t.regex(brokenLinkReason('README.md', '../README.md') ?? '', /there is no/);
});

test("anchors follow GitHub's rules, and code is not taken for a link", (t) => {
  const page =
    '# At 80 % of `a_b`\n```\n# no heading\n[x](y.md)\n```\n## [Twice](x.md)!\n## Twice\n`[a](b.md)` [c](d.md#e) ![f](g.svg) [h](https://i.example)';
  t.deepEqual([...anchorsOf(page)], ['at-80--of-a_b', 'twice', 'twice-1']);
  t.deepEqual(linksIn(page), ['x.md', 'd.md#e', 'g.svg']);
});
