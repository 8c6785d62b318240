/** Shell quoting, so that a printed command can be pasted as it is. */

export const shellQuote = (text: string): string =>
  /^[\w\p{L}./@:,+-]+$/u.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
