/** The storage engines, and how to recognize each by its files without opening the database. */

export const engineTypes = ['rocksdb', 'classic-level'] as const;
export type EngineType = (typeof engineTypes)[number];

/** Returns the engine that wrote a directory with these file names, or undefined if it holds no database. */
export function detectEngineType(fileNames: readonly string[]): EngineType | undefined {
  if (!fileNames.includes('CURRENT')) return undefined;
  return fileNames.some((name) => name === 'IDENTITY' || name.startsWith('OPTIONS-')) ? 'rocksdb' : 'classic-level';
}
