/** The data set that the tour stores and reads back. */

export type DataRecord = { readonly key: string; readonly value: string };

export type DataSet = {
  /** The bucket, which the tour's configuration must declare. */
  readonly bucket: string;
  /** The plural noun for the records, such as `cities`. */
  readonly pluralNoun: string;
  /** The description for headings, such as `the cities of the world`. */
  readonly title: string;
  readonly records: readonly DataRecord[];
  /** The keys of the records to display. Keys that are not in `records` are skipped. */
  readonly sampleKeys: readonly string[];
};
