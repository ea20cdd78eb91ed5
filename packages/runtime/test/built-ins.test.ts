import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import {
  isArrayBuffer,
  isBytes,
  isDate,
  isError,
  isMap,
  isPromise,
  isRegExp,
  isSet,
} from '../src/internal.js';

const CHECKS = {
  'new Uint8Array(1)': isBytes,
  'new ArrayBuffer(1)': isArrayBuffer,
  'new Date(0)': isDate,
  'new TypeError()': isError,
  'new Map()': isMap,
  'new Set()': isSet,
  'Promise.resolve()': isPromise,
  '/a/': isRegExp,
};

it.each(Object.entries(CHECKS))('recognises %s of another realm, and nothing else', (source, check) => {
  const sources = [...Object.keys(CHECKS), 'null', '"a"', '[]', 'Object.create(null)', 'new Int8Array(1)'];
  expect(sources.filter((one) => check(runInNewContext(one)))).toEqual([source]);
});
