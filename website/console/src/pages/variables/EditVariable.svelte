<!-- @component Reads a variable when its dialog opens, and saves it only if nobody has changed it since. -->
<script lang="ts">
  import { Pencil } from 'lucide';
  import { get, messageOf, put } from '../../api/client';
  import type { Variable } from '../../api/variables';
  import Action from '../../ui/Action.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { checked, routeOf } from './access';
  import ItemFields, { itemsOf, type Item } from './ItemFields.svelte';

  let { name, namespace }: { name: string; namespace: string } = $props();
  let items = $state<Item[]>([]);
  let cas = $state<number>();
  let problem = $state('');
  let reading = new AbortController();

  async function read(): Promise<void> {
    reading = new AbortController();
    const { signal } = reading;
    try {
      const variable = await get<Variable>(routeOf(name, { namespace }), { signal });
      items = Object.entries(variable.Items ?? {}).map(([key, value]) => ({ key, value }));
      cas = variable.ModifyIndex;
    } catch (error) {
      problem = signal.aborted ? '' : messageOf(error);
    }
  }

  function forget(): void {
    reading.abort();
    items = [];
    cas = undefined;
    problem = '';
  }

  async function save(): Promise<string> {
    const conflict =
      'Nothing was saved, because the variable was changed, locked or deleted meanwhile. Copy your changes, and open it again.';
    await checked(put(routeOf(name, { namespace, cas }), { Items: itemsOf(items) }), conflict);
    return `${name} is saved.`;
  }
</script>

<Action
  label="Edit"
  icon={Pencil}
  title="Edit {name}"
  confirm="Save"
  large
  ready={cas !== undefined}
  onopen={read}
  onclose={forget}
  run={save}
>
  {#if problem}
    <Notice tone="bad" alert>{problem}</Notice>
  {:else if cas === undefined}
    <p class="muted" role="status" aria-busy="true">Reading the values…</p>
  {:else}
    <ItemFields bind:items />
  {/if}
</Action>
