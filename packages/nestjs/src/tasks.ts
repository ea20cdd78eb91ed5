/** Methods as the functions of tasks, and the clients of tasks as providers. */
import { Inject, type Provider, SetMetadata } from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { InvalidOptionError } from '@quorate/runtime';
import type { SqlTransaction } from '@quorate/sql';
import {
  type Coordinator,
  defineTask,
  taskClient,
  type TaskContext,
  type TaskDeclaration,
  type TaskOptions,
} from '@quorate/tcc-saga';
import { decoratedMethods, type Search } from './decorated-methods.js';
import { COORDINATOR } from './tokens.js';

/** The metadata of a method: the tasks that it runs. */
const TASKS = 'quorate:tasks';

interface MethodTask {
  readonly task: TaskDeclaration;
  readonly options: TaskOptions<unknown, unknown> | undefined;
}

/**
 * Makes the method the function of a task that `declareTask` has declared. It gets the input and the task's context, and its result is
 * stored. It is called again after an error or the death of its process, so it must tolerate repeats. `options` are those of `defineTask`.
 */
export function OnTask<Input, Result, Progress, Tx = SqlTransaction>(
  task: TaskDeclaration<Input, Result, Progress>,
  options?: TaskOptions<NoInfer<Input>, NoInfer<Result>, Tx>,
): <Method extends (input: Input, context: Required<TaskContext<Progress>>) => Result | Promise<Result>>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void {
  if ('body' in taskOption(task))
    throw new InvalidOptionError(
      'task',
      task.name,
      'made by declareTask(), because the method is its function',
    );
  return (target, name, descriptor) => {
    const method = descriptor.value;
    if (method === undefined) throw new InvalidOptionError(String(name), method, 'a method');
    const others = new Reflector().get<readonly MethodTask[] | undefined>(TASKS, method) ?? [];
    SetMetadata(TASKS, [...others, { task, options }])(target, name, descriptor);
  };
}

/** Injects the `TaskClient` of a task. The provider's module imports `QuorateModule.registerTasks(task)`. */
export function InjectTask(task: TaskDeclaration): PropertyDecorator & ParameterDecorator {
  return Inject(getTaskToken(task));
}

/** The token of a task's client, for the `inject` of a factory or for replacing the client in a test. */
export function getTaskToken(task: TaskDeclaration): string {
  return `QuorateTask_${taskOption(task).name}_v${String(task.version)}`;
}

/** Provides the client of a task. */
export function clientProvider(task: TaskDeclaration): Provider {
  return {
    provide: getTaskToken(task),
    inject: [COORDINATOR],
    useFactory: (coordinator: Coordinator | undefined) => taskClient(coordinatorFor(task, coordinator), task),
  };
}

/** Registers the methods with `OnTask` at the coordinator. */
export function registerMethods(search: Search, coordinator: Coordinator | undefined): void {
  const paths = new Map<string, string>();
  for (const { path, instance, method } of decoratedMethods(search, TASKS, 'a task')) {
    for (const { task, options } of search.reflector.get<readonly MethodTask[]>(TASKS, method)) {
      const other = paths.get(getTaskToken(task));
      if (other !== undefined)
        throw new InvalidOptionError(
          `methods for the task ${task.name}`,
          `${other} and ${path}`,
          'a single one',
        );
      paths.set(getTaskToken(task), path);
      coordinatorFor(task, coordinator).register(defineTask(task, method.bind(instance), options));
    }
  }
}

function taskOption(task: TaskDeclaration): TaskDeclaration {
  if ((task as Partial<TaskDeclaration> | undefined)?.isTask === true) return task;
  throw new InvalidOptionError('task', task, 'made by declareTask()');
}

function coordinatorFor({ name }: TaskDeclaration, coordinator: Coordinator | undefined): Coordinator {
  if (coordinator !== undefined) return coordinator;
  throw new InvalidOptionError(
    'coordinator',
    coordinator,
    `given to QuorateModule, because the application uses the task ${name}`,
  );
}
