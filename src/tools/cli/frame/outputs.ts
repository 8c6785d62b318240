/** The output formats. */

export const outputs = ['table', 'json', 'raw'] as const;

export type Output = (typeof outputs)[number];
