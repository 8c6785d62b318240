/** Rewrites this machine's apt sources for another Debian release. */

/** An apt source in deb822 format, with lower-case field names. */
type AptSource = ReadonlyMap<string, string>;

/** The suffixes of a release's suites: the release itself, its updates and its security updates. */
const suiteSuffixes = ['', '-updates', '-security'] as const;
/** The only fields that are copied from a source. `Trusted`, for example, would turn off signature verification. */
const keptFields = ['uris', 'suites', 'components', 'signed-by'] as const;

/** Parses a `.sources` file. */
function parseDeb822Sources(text: string): readonly AptSource[] {
  const lines = text.split('\n').filter((line) => !line.startsWith('#'));
  const stanzas = lines.join('\n').split(/\n[ \t]*\n/);
  return stanzas.map((stanza) => {
    // A line that begins with white space continues the previous field.
    const fields = stanza.split(/\n(?=\S)/).map((field) => /^\s*([\w-]+):[ \t]*(.*)$/s.exec(field));
    return new Map(
      fields.flatMap((match) => (match === null ? [] : [[match[1]?.toLowerCase() ?? '', match[2] ?? '']])),
    );
  });
}

/** Parses `sources.list` or another `.list` file, which has one source per line. */
function parseListSources(text: string): readonly AptSource[] {
  return text.split('\n').flatMap((line) => {
    const match = /^\s*deb\s+(?:\[([^\]]*)\]\s*)?(\S+)\s+(\S+)\s+([^#]+)/.exec(line);
    if (match === null) return [];
    const [, options = '', uris = '', suites = '', components = ''] = match;
    const signingKey = /(?:^|\s)signed-by=(\S+)/i.exec(options)?.[1];
    const fields = { types: 'deb', uris, suites, components: components.trim() };
    return [new Map(Object.entries(signingKey === undefined ? fields : { ...fields, 'signed-by': signingKey }))];
  });
}

/** Returns the sources in deb822 format, or an empty string if this machine has no source for its own release. */
export function sourcesOfRelease(
  files: readonly { readonly name: string; readonly text: string }[],
  machineRelease: string,
  targetRelease: string,
): string {
  const sources = files.flatMap(({ name, text }) =>
    name.endsWith('.sources') ? parseDeb822Sources(text) : parseListSources(text),
  );
  const suiteMapping = new Map(suiteSuffixes.map((suffix) => [machineRelease + suffix, targetRelease + suffix]));
  return sources
    .filter((source) => /\bdeb\b(?!-)/.test(source.get('types') ?? '') && source.get('enabled') !== 'no')
    .map((source) => {
      const suites = (source.get('suites') ?? '').split(/\s+/).flatMap((suite) => suiteMapping.get(suite) ?? []);
      return new Map(source).set('suites', suites.join(' '));
    })
    .filter((source) => source.get('suites') !== '')
    .map((source) => {
      const fields = keptFields.flatMap((name) => (source.has(name) ? [`${name}: ${source.get(name)}`] : []));
      return ['types: deb', ...fields, ''].join('\n');
    })
    .join('\n');
}
