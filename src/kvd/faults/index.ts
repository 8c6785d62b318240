/** Disk and clock faults inside a node (`kvd --faults`). */
export { ActiveFaults } from './active-faults.js';
export { type ClockAndDisk, FaultFile, injectFaultsFrom } from './fault-file.js';
export { faultyClock } from './faulty-clock.js';
export { faultyDisk } from './faulty-disk.js';
