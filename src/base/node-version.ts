/** The version of Node.js that Ringraft requires. npm only warns of `engines`, so the programs check it themselves. */

/** The first version with `zlib.crc32c`. */
const minNodeVersion = '26.14';

const rankOf = (version: string): number => {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1000 + minor;
};

/** Returns undefined if the version is new enough. */
export const nodeVersionProblem = (): string | undefined =>
  rankOf(process.versions.node) < rankOf(minNodeVersion)
    ? `Ringraft requires Node.js ${minNodeVersion} or newer, and this is ${process.versions.node}`
    : undefined;
