export { ActiveFaults } from './active-faults.js';
export { FaultFile, type NodeSurroundings, takeFaultsFrom } from './fault-file.js';
export { faultyClock } from './faulty-clock.js';
export { faultyDisk } from './faulty-disk.js';
