/** The part of `node-gyp-build` we use; it ships no types. */
declare module 'node-gyp-build' {
  const load: {
    /** Returns the prebuilt binary for this machine in a directory. Throws if there is none. */
    resolve(directory: string): string;
  };
  export default load;
}
