// The package has the manual, but not the internal pages and the sources that the manual links to.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, posix, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../..', import.meta.url));
const entries = ['README.md', 'LICENSE', ...JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).files];

/** The last entry of `files` that covers a path decides whether the package has it. */
function isShipped(path) {
  const last = entries.findLast((entry) => `${path}/`.startsWith(`${entry.replace(/^!/, '')}/`));
  return last !== undefined && !last.startsWith('!');
}

/** In the pages below `directory`, replaces each link to a file that is not shipped with its path in the repository. */
export function replaceUnshippedLinks(directory) {
  const paths = readdirSync(directory, { recursive: true }).map((path) => path.replaceAll(sep, '/'));
  for (const page of paths.filter((path) => path.endsWith('.md') && isShipped(path))) {
    const file = join(directory, page);
    const text = readFileSync(file, 'utf8').replaceAll(
      /\[([^[\]]+)\]\(([\w./@-]+)(?:#[\w-]*)?\)/g,
      (link, label, target) => {
        const path = posix.join(posix.dirname(page), target);
        return isShipped(path) || !existsSync(join(root, path)) ? link : `${label} (\`${path}\` in the repository)`;
      },
    );
    writeFileSync(file, text);
  }
}
