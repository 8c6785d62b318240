/** The items of an iterable that may be absent. */
export const listOf = <T>(items: Iterable<T> | undefined): T[] | undefined => items && [...items];
