<!-- @component Creates, changes or deletes an object of any kind. It saves the request whose plan it shows, for the version that it has read. -->
<script lang="ts">
  import { Pencil, Plus, Trash2 } from 'lucide';
  import { messageOf, put } from '../../api/client';
  import { nounOf, type Key, type Planned, type Spec } from '../../api/declared';
  import { sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button, { type Look } from '../../ui/Button.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Attributes from './Attributes.svelte';
  import Changes from './Changes.svelte';
  import { Edit } from './edit.svelte';

  interface Props extends Partial<Look> {
    object: Key;
    verb?: 'New' | 'Edit' | 'Delete';
    /** start has the first values of a new object. */
    start?: Spec;
    opens?: string;
  }

  let { object, verb = 'Edit', start, opens, ...given }: Props = $props();
  const typingPause = 250;
  const looks = {
    New: { icon: Plus, kind: 'primary' },
    Edit: { icon: Pencil, small: true },
    Delete: { icon: Trash2, kind: 'danger', small: true },
  } as const;
  let edit = $state.raw<Edit>();
  let problem = $state('');
  let settled = $state('');
  const subject = $derived([nounOf(object.Kind), object.Name].filter(Boolean).join(' '));
  const isComplete = $derived(edit && (!edit.form.Named || edit.key.Name?.trim()));
  const request = $derived(isComplete ? JSON.stringify(edit?.request(verb === 'Delete')) : '');
  const plan = query<Planned>(() => settled, { load: (body, signal) => put('/v1/declared/plan', JSON.parse(body), { signal }) });
  const isStale = $derived(plan.error?.message.endsWith('meanwhile'));
  const changes = $derived(!plan.error && plan.data?.Steps.some(({ Verb }) => ['create', 'update', 'remove'].includes(Verb)));

  $effect(() => {
    const typed = request;
    const timer = setTimeout(() => (settled = typed), typed ? typingPause : 0);
    return () => clearTimeout(timer);
  });

  function report(error: unknown): void {
    problem = messageOf(error);
  }

  function open(): void {
    [edit, problem] = [undefined, ''];
    Edit.open(object, start).then((opened) => (edit = opened), report);
  }

  async function save(): Promise<string> {
    const { Options, Objects } = JSON.parse(settled) as { Options: object; Objects: object[] };
    const name = [nounOf(object.Kind), edit?.key.Name].filter(Boolean).join(' ');
    await put('/v1/declared/apply', { Options: { ...Options, Digest: plan.data?.Digest }, Objects });
    await session.check();
    return `The ${name} is ${verb === 'Delete' ? 'deleted' : 'saved'}.`;
  }
</script>

<Action
  label="{verb} {subject}"
  {...looks[verb]}
  {...given}
  {opens}
  title="{verb} {subject}"
  confirm={verb === 'Delete' ? 'Delete' : 'Save'}
  large={verb !== 'Delete'}
  ready={request === settled && changes === true}
  onopen={open}
  onclose={() => (edit = undefined)}
  run={save}
>
  {#if edit}
    <p class="muted">{edit.form.About}</p>
    {#if edit.stored.Set}
      <Notice tone="warn">
        It comes from {edit.stored.From || 'the files'} of the set {edit.stored.Set.Name}. Change it there too, or the next apply
        undoes this.
      </Notice>
    {/if}
    {#if verb === 'New'}
      <Field label="Name"><input required spellcheck="false" autocapitalize="off" bind:value={edit.key.Name} /></Field>
      {#if edit.form.Namespaced}
        <Field label="Namespace">
          <select bind:value={edit.key.Namespace}>
            {#each session.namespaces('submit-job') as name (name)}<option>{name}</option>{/each}
          </select>
        </Field>
      {/if}
    {/if}
    {#if verb !== 'Delete'}
      {#key edit.stored}<Attributes attributes={edit.form.Attributes} bind:spec={edit.spec} />{/key}
    {/if}
    <div class="stack tight" aria-live="polite" aria-busy={request !== settled || (settled !== '' && !plan.data && !plan.error)}>
      {#if plan.error}
        <Notice tone="warn" title="This cannot be {verb === 'Delete' ? 'deleted' : 'saved'}">
          {sentence(plan.error.message)}
          {#snippet actions()}
            {#if isStale}<Button label="Go on from its present state" small onclick={() => edit?.rebase().catch(report)} />{/if}
          {/snippet}
        </Notice>
      {:else if plan.data}
        <Changes plan={plan.data} />
      {/if}
    </div>
  {:else if !problem}
    <p class="muted" role="status" aria-busy="true">Reading it…</p>
  {/if}
  {#if problem}<Notice tone="bad" alert>{sentence(problem)}</Notice>{/if}
</Action>
