/** Computes how many nodes the load needs, and adds or removes them. */
export { type AutoscaleObservation, type LoadTargets, type ScalingAdvice, scalingAdviceFor } from './advice.js';
export { Autoscaler, type AutoscalerDeps } from './autoscaler.js';
export { type AutoscalePolicy, type AutoscaleStep, describeStep, nextStep, parseStep } from './steps.js';
