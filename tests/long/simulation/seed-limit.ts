/**
 * The seed limit of every search for a mutant. Each change to the product changes what a seed does, so a search must
 * not rely on any one seed. The rarest mutants show in about one seed of 150, and escape this many by chance about once
 * in 600,000 searches.
 */
export const maxSeeds = 2000;
