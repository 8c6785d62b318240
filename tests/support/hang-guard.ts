/**
 * The timeout that ends a hanging system test file. It is not a performance threshold: on a slow machine a file takes
 * minutes.
 */
export const hangGuardMs = 1_800_000;
