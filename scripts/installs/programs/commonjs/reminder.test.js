const { createRing } = require('quorate/hash-ring');
const { InvalidOptionError } = require('quorate/runtime');
const remind = require('./reminder.js');

test('a task gets its Date back', async () => {
  const input = { at: new Date('2030-01-02') };
  expect(await remind(input)).toEqual(input);
}, 60_000);

test('an error of one subpath is an instance of the class in another', () => {
  expect(() => createRing(['a'], { noSuchOption: 1 })).toThrow(InvalidOptionError);
});
