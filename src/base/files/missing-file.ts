/** Whether a file system error means "no such file or directory". */
export const isFileNotFound = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT';
