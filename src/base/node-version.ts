/** The version of Node.js that Ringraft requires. npm only warns of `engines`, so the programs check it themselves. */

/** The first version with `zlib.crc32c`. */
const minNodeVersion = '26.14';

const rankOf = (version: string): number => {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1000 + minor;
};

/** Returns undefined if the version is new enough, and has `requiredGlobal`, which a build of Node.js may leave out. */
export function nodeVersionProblem(requiredGlobal?: 'Temporal'): string | undefined {
  if (rankOf(process.versions.node) < rankOf(minNodeVersion))
    return `Ringraft requires Node.js ${minNodeVersion} or newer, and this is ${process.versions.node}`;
  if (requiredGlobal === undefined || requiredGlobal in globalThis) return undefined;
  return `this build of Node.js has no ${requiredGlobal}; use one that has it, such as those from nodejs.org`;
}
