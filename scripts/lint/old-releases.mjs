// Only src/storage may speak of releases before 0.6. Elsewhere no peer is that old, and code that reads stored data names
// the format that needs it.

/** Between two words of a comment, which may continue on the next line. */
const gap = String.raw`(?:\s|\*|//)+`;
const oldRelease = String.raw`0\.[1-5](?!\.?\d)`;
const peers = '(?:release|node|client|peer|manager|kvd|kvctl)s?';

const mention = new RegExp(
  [
    String.raw`\b(?:releases?|versions?|ringraft|kvd|kvctl)${gap}${oldRelease}`,
    String.raw`(?<![\d.])${oldRelease}(?:'s|${gap}${peers}\b)`,
    String.raw`\b(?:first|old|earlier)(?:${gap}|-)releases?\b`,
    String.raw`\b(?:older|released)${gap}${peers}\b`,
    String.raw`\bfeature${gap}levels?${gap}(?:1[0-7]|[1-9])\b`,
    '(?<!iptables-)legacy',
    '@deprecated',
  ].join('|'),
  'i',
);

export function checkOldReleases(path, text, say) {
  if (!path.startsWith('src/') || path.startsWith('src/storage/')) return;
  const [words] = mention.exec(`${path}\n${text}`) ?? [];
  if (words !== undefined)
    say(`speaks of a release before 0.6 ("${words}"): delete the code, or name the stored format that needs it`);
}
