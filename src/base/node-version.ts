/** The version of Node.js that Ringraft requires. npm only warns of `engines`, so the programs check it themselves. */

const minNodeMajor = 26;

/** Returns undefined if the version is new enough. */
export const nodeVersionProblem = (): string | undefined =>
  Number.parseInt(process.versions.node, 10) < minNodeMajor
    ? `Ringraft requires Node.js ${minNodeMajor} or newer, and this is ${process.versions.node}`
    : undefined;
