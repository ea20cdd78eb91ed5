// @tier night
import { test } from 'vitest';
import { CLIENT_OPTIONS, tour } from '../client-options.js';

// One option may hide the effect of another, so the nightly run also takes each alone.
test.for(CLIENT_OPTIONS.flat())('every part works on a client with %j', (options) => tour(options));
