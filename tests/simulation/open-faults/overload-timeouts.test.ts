/**
 * Open fault: at the start of an overload, a very slow node lets more than a tenth of the unserved JetStream writes time out.
 * Method: a node that completes about 250 writes a second is offered twice as many.
 */
import test from '#ava';
import { failsWith } from '../../support/expected-failure.js';
import { keepsThroughput } from '../scenarios/clients/overload-scenarios.js';

test.serial.failing(
  'nine of ten JetStream writes that an overloaded node does not serve get BUSY',
  failsWith(/^too few get BUSY/, keepsThroughput('jetstream', 'default')),
);
