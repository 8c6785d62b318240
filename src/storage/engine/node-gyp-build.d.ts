/** The part of `node-gyp-build` we use; it ships no types. */
declare module 'node-gyp-build' {
  const load: {
    /** The file for this machine among the builds in a directory. Throws where there is none. */
    resolve(directory: string): string;
  };
  export default load;
}
