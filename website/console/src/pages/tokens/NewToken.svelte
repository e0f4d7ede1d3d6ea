<script lang="ts">
  import { Plus } from 'lucide';
  import type { Policy, Role, Token } from '../../api/access';
  import { put } from '../../api/client';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Choice from '../../ui/Choice.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Secret from '../../ui/Secret.svelte';
  import { lifetimes } from './team';

  let { policies }: { policies: Policy[] } = $props();
  const blank = () => ({ name: '', type: 'client', lifetime: '24h', policies: [] as string[], roles: [] as string[] });
  const roles = query<Role[]>(() => '/v1/acl/roles');
  let form = $state(blank());
  let secret = $state('');
  const isClient = $derived(form.type === 'client');

  async function create(): Promise<undefined> {
    const rights = isClient ? { Policies: form.policies, Roles: form.roles.map((ID) => ({ ID })) } : {};
    const token = await put<Token>('/v1/acl/token', {
      Name: form.name.trim(),
      Type: form.type,
      ExpirationTTL: form.lifetime || undefined,
      ...rights,
    });
    secret = token.SecretID ?? '';
  }
</script>

<Action
  label="New token"
  icon={Plus}
  confirm="Create"
  ready={!isClient || form.policies.length + form.roles.length > 0}
  onopen={() => (form = blank())}
  run={create}
>
  <Field label="Name" hint="Who or what will use it."><input required bind:value={form.name} /></Field>
  <Field label="May do">
    <select bind:value={form.type}>
      <option value="client">What its policies and roles allow</option>
      <option value="management">Everything (management)</option>
    </select>
  </Field>
  {#if isClient}
    <div class="stack tight" role="group" aria-label="Policies and roles">
      {#each policies as { Name } (Name)}
        <Choice label="Policy {Name}" value={Name} bind:chosen={form.policies} />
      {:else}
        <Notice>There are no policies yet. Make one on the tab Policies first.</Notice>
      {/each}
      {#each roles.data ?? [] as { ID, Name } (ID)}
        <Choice label="Role {Name}" value={ID} bind:chosen={form.roles} />
      {/each}
    </div>
  {/if}
  <Field label="Expires">
    <select bind:value={form.lifetime}>
      {#each Object.entries(lifetimes) as [value, label] (value)}<option {value}>{label}</option>{/each}
    </select>
  </Field>
</Action>

{#if secret}
  <Secret
    title="The token’s secret"
    text={secret}
    hint="Log in to this console with it, or set it as STEPPE_TOKEN for the command line."
    onclose={() => (secret = '')}
  />
{/if}
