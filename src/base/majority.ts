/** The size of the smallest majority of a set with this many members. */
export const majorityOf = (size: number): number => Math.floor(size / 2) + 1;
