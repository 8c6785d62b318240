/** Shell quoting, so that a printed command can be pasted as it is. */

export const shellWord = (text: string): string =>
  /^[\w\p{L}./@:,+-]+$/u.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
