// Describes the libraries in the bundles: their licences, which must be distributed with the code, and a software bill
// of materials (SBOM). npm does not know that they are installed, so vulnerability scanners need that list.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const packagePattern = /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+/;

function readPackage(directory) {
  const { name, version, license, author } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const texts = readdirSync(directory)
    .filter((file) => /^(licen[cs]e|notice|copying)/i.test(file))
    .map((file) => readFileSync(join(directory, file), 'utf8').trim());
  const by = typeof author === 'object' ? author.name : author;
  const notice = texts.join('\n\n') || `By ${by ?? `the authors of ${name}`}`;
  return { name, version, license, purl: npmPurlOf(name, version), notice };
}

const npmPurlOf = (name, version) => `pkg:npm/${name.replace('@', '%40')}@${encodeURIComponent(version)}`;

/** The packages that contribute code to a bundle. The second argument is esbuild's metafile. */
export function packagesIn(root, { outputs }) {
  const directories = Object.values(outputs)
    .flatMap(({ inputs }) => Object.entries(inputs))
    .filter(([, { bytesInOutput }]) => bytesInOutput > 0)
    .map(([path]) => packagePattern.exec(path)?.[0])
    .filter((directory) => directory !== undefined);
  return [...new Set(directories)].sort().map((directory) => readPackage(join(root, directory)));
}

/** The licence notices of the packages. Identical texts appear once. */
export function licencesOf(packages) {
  const titles = new Map();
  for (const { name, version, license, notice } of packages) {
    titles.set(notice, (titles.get(notice) ?? new Set()).add(`${name} ${version} (${license})`));
  }
  const parts = [...titles].map(([text, those]) => `${[...those].join('\n')}\n\n${text}\n`);
  return `The code beside this file holds parts of these libraries.\n\n${parts.join(`\n${'-'.repeat(80)}\n\n`)}`;
}

function componentOf({ name, version, license, purl }) {
  if (typeof license !== 'string') throw new Error(`${name} ${version} cannot be bundled: it declares no licence`);
  const licenses = [license.includes(' ') ? { expression: license } : { license: { id: license } }];
  return { type: 'library', 'bom-ref': purl, name, version, purl, licenses };
}

/**
 * The CycloneDX document of one of our packages. `contents` maps each of its directories to the libraries in it. The
 * document has no timestamp and no serial number, so that a build is reproducible.
 */
export function sbomOf({ name, version, license }, contents) {
  const byPurl = new Map();
  for (const [location, libraries] of Object.entries(contents)) {
    for (const library of libraries) {
      if (!byPurl.has(library.purl)) byPurl.set(library.purl, { library, locations: new Set() });
      byPurl.get(library.purl).locations.add(location);
    }
  }
  const purls = [...byPurl.keys()].sort();
  const components = purls.map((purl) => {
    const { library, locations } = byPurl.get(purl);
    const occurrences = [...locations].sort().map((location) => ({ location }));
    return { ...componentOf(library), evidence: { occurrences } };
  });
  const component = componentOf({ name, version, license, purl: npmPurlOf(name, version) });
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component },
    components,
    dependencies: [{ ref: component.purl, dependsOn: purls }],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
