/** `@types/node` lacks this function of Node.js 26.14. */
declare module 'node:zlib' {
  function crc32c(data: string | NodeJS.ArrayBufferView, value?: number): number;
}
