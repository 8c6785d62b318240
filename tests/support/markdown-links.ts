/** Finds the links of Markdown pages, and resolves them against files and headings. */
import { existsSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';

const withoutBlocks = (page: string): string => page.replaceAll(/^( *)(`{3,}|~{3,}).*\n[\s\S]*?^\1\2.*$/gm, '');
const withoutCode = (page: string): string => withoutBlocks(page).replaceAll(/(`+)(?!`)[\s\S]*?[^`]\1(?!`)/g, 'code');

/**
 * GitHub's rules: letters, digits, `_` and `-` stay, in lower case; a space becomes `-`; a repeated name gets a number.
 */
export function anchorsOf(page: string): ReadonlySet<string> {
  const anchors = new Set<string>();
  for (const [, heading = ''] of withoutBlocks(page).matchAll(/^#{1,6} +(.+?)(?: +#+)? *$/gm)) {
    const text = heading.replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1');
    const name = text
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{M}\p{N}\p{Pc} -]/gu, '')
      .replaceAll(' ', '-');
    let uniqueAnchor = name;
    for (let count = 1; anchors.has(uniqueAnchor); count += 1) uniqueAnchor = `${name}-${count}`;
    anchors.add(uniqueAnchor);
  }
  for (const [, id = ''] of page.matchAll(/<a (?:id|name)="([^"]+)"/g)) anchors.add(id);
  return anchors;
}

/** The link targets within this repository: `[text](target)`, images too, and `[text]: target`. */
export function linksIn(page: string): readonly string[] {
  const text = withoutCode(page);
  const inlineLinks = text.matchAll(/\]\(\s*<?([^)\s>]+)>?(?:\s+"[^"]*")?\s*\)/g);
  const referenceLinks = text.matchAll(/^ {0,3}\[[^\]]+\]: +<?([^\s>]+)/gm);
  return [...inlineLinks, ...referenceLinks]
    .map(([, target = '']) => target)
    .filter((target) => !/^[a-z][a-z\d+.-]*:/i.test(target));
}

/** Returns why a link of the page `from` is broken, or undefined if it resolves. */
export function brokenLinkReason(from: string, link: string, root = '.'): string | undefined {
  const [file = '', anchor] = link.split('#');
  const path = file === '' ? from : posix.join(posix.dirname(from), decodeURI(file));
  if (path.startsWith('..') || !existsSync(join(root, path))) return `${from}: there is no ${path}`;
  if (anchor === undefined || !path.endsWith('.md')) return undefined;
  return anchorsOf(readFileSync(join(root, path), 'utf8')).has(decodeURI(anchor))
    ? undefined
    : `${from}: ${path} has no heading #${anchor}`;
}

/** Returns a reason for each broken link in the pages, whose paths are relative to `root`. */
export const brokenLinksIn = (pages: readonly string[], root = '.'): readonly string[] =>
  pages.flatMap((page) =>
    linksIn(readFileSync(join(root, page), 'utf8')).flatMap((link) => brokenLinkReason(page, link, root) ?? []),
  );
