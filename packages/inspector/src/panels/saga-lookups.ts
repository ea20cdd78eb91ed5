// The labels and the progress of sagas. The panel also works without them, on a wrapper of a coordinator.
import { errorCode } from '@quorate/runtime';
import { type Coordinator, type Instance, type ListFilter, sagaClient } from '@quorate/tcc-saga';

type Lister = Pick<Coordinator, 'list'>;

/** The instances with the label `name=value`; none if the text cannot be a label. */
export async function labelled(coordinator: Lister, text: string, filter: ListFilter): Promise<Instance[]> {
  const [, name, value = ''] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined) return [];
  const found = await ifSupported(() => coordinator.list({ ...filter, labels: { [name]: value } }));
  return found?.filter(({ labels }) => labels?.[name] === value) ?? [];
}

/** The progress of the steps that an instance has in flight. */
export async function progressOf(coordinator: Lister, { id, owner }: Instance): Promise<object | undefined> {
  return owner === undefined
    ? undefined
    : (await ifSupported(() => sagaClient(coordinator).read(id)))?.progress;
}

/** Undefined if the coordinator cannot answer, or if a text from the search is no valid argument. */
export async function ifSupported<T>(read: () => Promise<T>): Promise<T | undefined> {
  try {
    return await read();
  } catch (error) {
    if (errorCode(error) === 'INVALID_OPTION') return undefined;
    throw error;
  }
}
