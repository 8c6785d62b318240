/** What the tour stores and reads back. */

export type DataRecord = { readonly key: string; readonly value: string };

export type DataSet = {
  /** One that the configuration has. */
  readonly bucket: string;
  /** What the records are, in the plural. */
  readonly what: string;
  /** In words: `the cities of the world`. */
  readonly title: string;
  readonly records: readonly DataRecord[];
  /** Keys of some that are shown; those that are not there are left out. */
  readonly samples: readonly string[];
};
