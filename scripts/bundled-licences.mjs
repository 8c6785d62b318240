// Collects the licences of the libraries in a bundle, which must be distributed with the code.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const packagePattern = /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+/;

function noticeOf(directory) {
  const { name, version, license, author } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const texts = readdirSync(directory)
    .filter((file) => /^(licen[cs]e|notice|copying)/i.test(file))
    .map((file) => readFileSync(join(directory, file), 'utf8').trim());
  const by = typeof author === 'object' ? author.name : author;
  return {
    title: `${name} ${version} (${license})`,
    text: texts.join('\n\n') || `By ${by ?? `the authors of ${name}`}`,
  };
}

/**
 * The licence notices of all packages that contribute code to a bundle. Identical texts appear once. The second
 * argument is esbuild's metafile.
 */
export function licencesOf(root, { outputs }) {
  const directories = Object.values(outputs)
    .flatMap(({ inputs }) => Object.entries(inputs))
    .filter(([, { bytesInOutput }]) => bytesInOutput > 0)
    .map(([path]) => packagePattern.exec(path)?.[0])
    .filter((directory) => directory !== undefined);
  const titles = new Map();
  for (const directory of [...new Set(directories)].sort()) {
    const { title, text } = noticeOf(join(root, directory));
    titles.set(text, (titles.get(text) ?? new Set()).add(title));
  }
  const parts = [...titles].map(([text, those]) => `${[...those].join('\n')}\n\n${text}\n`);
  return `The code beside this file holds parts of these libraries.\n\n${parts.join(`\n${'-'.repeat(80)}\n\n`)}`;
}
