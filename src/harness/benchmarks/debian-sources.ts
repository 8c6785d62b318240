/** Where this machine takes Debian's packages from, written down for another release of Debian. */

/** A source in apt's newer format: names of fields in small letters. */
type Source = ReadonlyMap<string, string>;

/** What a release has beside itself: corrections, and those for its security. */
const parts = ['', '-updates', '-security'] as const;
/** Of a source's fields these are kept: `Trusted` would turn the check of signatures off. */
const keptFields = ['uris', 'suites', 'components', 'signed-by'] as const;

/** Of files that end in `.sources`. */
function sourcesIn(text: string): readonly Source[] {
  const lines = text.split('\n').filter((line) => !line.startsWith('#'));
  const stanzas = lines.join('\n').split(/\n[ \t]*\n/);
  return stanzas.map((stanza) => {
    // A line that begins with a blank goes on with the field before.
    const fields = stanza.split(/\n(?=\S)/).map((field) => /^\s*([\w-]+):[ \t]*(.*)$/s.exec(field));
    return new Map(
      fields.flatMap((found) => (found === null ? [] : [[found[1]?.toLowerCase() ?? '', found[2] ?? '']])),
    );
  });
}

/** Of `sources.list`, and of files that end in `.list`: a source a line. */
function sourcesInLines(text: string): readonly Source[] {
  return text.split('\n').flatMap((line) => {
    const found = /^\s*deb\s+(?:\[([^\]]*)\]\s*)?(\S+)\s+(\S+)\s+([^#]+)/.exec(line);
    if (found === null) return [];
    const [, options = '', uris = '', suites = '', components = ''] = found;
    const key = /(?:^|\s)signed-by=(\S+)/i.exec(options)?.[1];
    const fields = { types: 'deb', uris, suites, components: components.trim() };
    return [new Map(Object.entries(key === undefined ? fields : { ...fields, 'signed-by': key }))];
  });
}

/** In apt's newer format; empty: this machine has no source of its own release. */
export function sourcesOfRelease(
  files: readonly { readonly name: string; readonly text: string }[],
  ownRelease: string,
  wantedRelease: string,
): string {
  const all = files.flatMap(({ name, text }) => (name.endsWith('.sources') ? sourcesIn(text) : sourcesInLines(text)));
  const known = new Map(parts.map((part) => [ownRelease + part, wantedRelease + part]));
  return all
    .filter((source) => /\bdeb\b(?!-)/.test(source.get('types') ?? '') && source.get('enabled') !== 'no')
    .map((source) => {
      const suites = (source.get('suites') ?? '').split(/\s+/).flatMap((suite) => known.get(suite) ?? []);
      return new Map(source).set('suites', suites.join(' '));
    })
    .filter((source) => source.get('suites') !== '')
    .map((source) => {
      const fields = keptFields.flatMap((name) => (source.has(name) ? [`${name}: ${source.get(name)}`] : []));
      return ['types: deb', ...fields, ''].join('\n');
    })
    .join('\n');
}
