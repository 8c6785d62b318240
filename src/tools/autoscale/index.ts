export { type Advice, adviceFor, type Seen, type Targets } from './advice.js';
export { Autoscaler, type AutoscalerParts } from './autoscaler.js';
export { nextStep, type Policy, type Step, stepIn, stepWords } from './steps.js';
