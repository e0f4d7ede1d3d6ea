// One edit of an object: what was read, what was typed, and the request that plans and saves it.
import { ApiError, get, url } from '../../api/client';
import type { Form, Key, Spec, Stored } from '../../api/declared';

const isSame = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

async function read({ Kind, Namespace, Name }: Key): Promise<Stored> {
  return get<Stored>(url('/v1/declared/object', { kind: Kind, namespace: Namespace, name: Name }));
}

export class Edit {
  key: Key;
  spec: Spec;
  stored: Stored;

  private constructor(
    readonly form: Form,
    key: Key,
    stored: Stored,
  ) {
    this.key = $state({ ...key });
    this.stored = $state.raw(stored);
    this.spec = $state(this.#complete(stored));
  }

  /** open begins a new object with start if the key lacks the name that its kind needs. */
  static async open(key: Key, start: Spec = {}): Promise<Edit> {
    const { Forms } = await get<{ Forms: [Form] }>(url('/v1/declared/forms', { kind: key.Kind }));
    const isNew = Forms[0].Named && !key.Name;
    return new Edit(Forms[0], key, isNew ? { Spec: start, Version: '' } : await read(key));
  }

  #complete({ Spec }: Stored): Spec {
    return structuredClone({ ...this.form.Defaults, ...Spec });
  }

  request(Remove: boolean): object {
    const Key = { ...this.key, Name: this.key.Name?.trim() };
    return {
      Options: { Edit: { Key, Version: this.stored.Version, Remove } },
      Objects: Remove ? [] : [{ ...Key, Spec: this.spec }],
    };
  }

  /** rebase takes the object as it is now, except for the attributes that were changed here. A deleted one is made anew. */
  async rebase(): Promise<void> {
    const [before, typed] = [this.#complete(this.stored), $state.snapshot(this.spec) as Spec];
    try {
      this.stored = await read(this.key);
    } catch (error) {
      if (!(error instanceof ApiError) || error.status !== 404) {
        throw error;
      }
      this.stored = { Spec: this.stored.Spec, Version: '' };
      return;
    }
    const changed = this.form.Attributes.filter(({ Name }) => !isSame(before[Name], typed[Name]));
    this.spec = { ...this.#complete(this.stored), ...Object.fromEntries(changed.map(({ Name }) => [Name, typed[Name]])) };
  }
}
