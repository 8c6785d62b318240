/** The manual of a checkout: its README and the pages directly in `docs`. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Returns a test of whether the code blocks and code spans of the manual contain a text as whole words. */
export function codeOfManual(root: string, pages = ['README.md', 'docs/*.md']): (text: string) => boolean {
  const code = globSync(pages, { cwd: root })
    .flatMap((page) => readFileSync(join(root, page), 'utf8').match(/^```[\s\S]*?^```|`[^`\n]+`/gm) ?? [])
    .join('\n');
  return (text) => new RegExp(`(?<![\\w-])${RegExp.escape(text)}(?![\\w-])`).test(code);
}
