export { type AutoscaleObservation, type LoadTargets, type ScalingAdvice, scalingAdviceFor } from './advice.js';
export { Autoscaler, type AutoscalerDeps } from './autoscaler.js';
export { type AutoscalePolicy, type AutoscaleStep, describeStep, nextStep, parseStep } from './steps.js';
