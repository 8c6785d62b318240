/** The output formats. */

export const outputFormats = ['table', 'json', 'raw'] as const;

export type OutputFormat = (typeof outputFormats)[number];
