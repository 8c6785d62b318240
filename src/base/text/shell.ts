/** Words that can be given to a shell as they are printed. */

export const shellWord = (text: string): string =>
  /^[\w\p{L}./@:,+-]+$/u.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
