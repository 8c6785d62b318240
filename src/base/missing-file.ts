/** Whether an error of the file system says that there is no such file or directory. */
export const isMissing = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT';
