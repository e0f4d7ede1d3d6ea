<script lang="ts">
  import { UserPlus } from 'lucide';
  import type { Token } from '../../api/access';
  import { path, put, remove } from '../../api/client';
  import { sentence } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import { lifetimes, rightsOf, roles } from './team';

  let { invite }: { invite: (token: Token) => Promise<undefined> } = $props();
  const blank = () => ({ name: '', role: 'developer' as keyof typeof roles, namespace: '*', lifetime: '8760h' });
  let form = $state(blank());
  const group = $props.id();
  const namespaces = $derived(session.namespaces('read-job'));

  async function add(): Promise<undefined> {
    const rights = await rightsOf(form.role, form.namespace);
    const token = await put<Token>('/v1/acl/token', {
      Name: form.name.trim(),
      ExpirationTTL: form.lifetime || undefined,
      ...rights,
    });
    try {
      await invite(token);
    } catch (error) {
      await remove(path`/v1/acl/token/${token.AccessorID}`); // the next attempt makes another
      throw error;
    }
  }
</script>

<Action
  label="Add a teammate"
  icon={UserPlus}
  kind="primary"
  opens="teammate"
  confirm="Make the link"
  onopen={() => (form = blank())}
  run={add}
>
  <Field label="Name" hint="Their releases and the audit log carry it.">
    <input required pattern=".*\S.*" bind:value={form.name} />
  </Field>
  <div class="stack tight" role="radiogroup" aria-label="Role">
    {#each Object.entries(roles) as [value, hint] (value)}
      <Field label={sentence(value)} {hint} inline><input type="radio" name={group} {value} bind:group={form.role} /></Field>
    {/each}
  </div>
  {#if form.role !== 'administrator' && namespaces.length > 1}
    <Field label="Where">
      <select bind:value={form.namespace}>
        <option value="*">In all namespaces</option>
        {#each namespaces as value (value)}<option {value}>Only in {value}</option>{/each}
      </select>
    </Field>
  {/if}
  <Field label="Access ends">
    <select bind:value={form.lifetime}>
      {#each Object.entries(lifetimes) as [value, label] (value)}<option {value}>{label}</option>{/each}
    </select>
  </Field>
</Action>
