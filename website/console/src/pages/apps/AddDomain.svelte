<!-- @component Adds a domain, or changes the rules of one that exists. Its children choose what a new one leads to. -->
<script lang="ts">
  import { Pencil, Plus } from 'lucide';
  import type { Snippet } from 'svelte';
  import type { AppName, Domain, DomainRules } from '../../api/apps';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import { hostsOf } from '../run/draft.svelte';
  import { change, verbatim } from './app';

  interface Props {
    app: AppName;
    service?: string;
    small?: boolean;
    existing?: Domain;
    onopen?: () => void;
    children?: Snippet;
  }

  let { app, service, small, existing, onopen, children }: Props = $props();
  const before = $derived({ Host: '', Redirect: '', User: '', Compress: false, ...existing });
  const team = $derived({
    teamOnly: Boolean(before.Team),
    roles: before.Team?.Roles?.join(', ') ?? '',
    open: before.Team?.Open?.join(', ') ?? '',
  });
  const list = (text: string) => text.split(/[\s,]+/).filter(Boolean);
  const blank = () => ({ ...before, ...team, password: '', port: null as number | null });
  let form = $state(blank());
  const user = $derived(form.User.trim());
  const look = $derived(
    existing
      ? { label: `Change ${existing.Host}`, icon: Pencil, iconOnly: true, confirm: 'Save' }
      : { label: 'Add a domain', icon: Plus, opens: 'domain', confirm: 'Add' },
  );

  // A rule that is left out stays as it is, which keeps a password that this page does not know.
  function changedRules(): DomainRules | undefined {
    const rules = {
      ...(form.Redirect !== before.Redirect && { Redirect: form.Redirect.trim() }),
      ...((user !== before.User || form.password !== '') && { Login: user && `${user}:${form.password}` }),
      ...(form.Compress !== before.Compress && { Compress: form.Compress }),
      ...(form.teamOnly !== team.teamOnly && { TeamOnly: form.teamOnly }),
      ...(form.teamOnly && form.roles !== team.roles && { TeamOnly: true, Roles: list(form.roles) }),
      ...(form.teamOnly && form.open !== team.open && { TeamOnly: true, Open: list(form.open) }),
    };
    return Object.keys(rules).length > 0 ? rules : undefined;
  }

  function reset(): void {
    form = blank();
    onopen?.();
  }

  function save(): Promise<string> {
    return change(app, {
      Service: service,
      AddDomains: hostsOf(form.Host),
      DomainPort: form.port ?? 0,
      DomainRules: changedRules(),
    });
  }
</script>

<Action {...look} kind={small ? 'plain' : 'primary'} {small} onopen={reset} run={save}>
  {#if !existing}
    <Field label="Host name" hint="At your DNS provider, point it to the public address of one or more nodes.">
      <input required placeholder="shop.example.com" {...verbatim} bind:value={form.Host} />
    </Field>
    {@render children?.()}
    <Field label="Port in the container" hint="Needed only if the app has no port yet, or several.">
      <input type="number" min="1" max="65535" bind:value={form.port} />
    </Field>
  {/if}
  <Field label="Redirect to" hint="A host name or a URL, to which all visitors are sent.">
    <input placeholder="No redirect" {...verbatim} bind:value={form.Redirect} />
  </Field>
  <div class="columns" style:--column="140px">
    <Field label="User">
      <input
        placeholder="No password"
        pattern="[^:]*[^:\s][^:]*"
        required={form.password !== ''}
        {...verbatim}
        bind:value={form.User}
      />
    </Field>
    <Field label="Password">
      <input
        type="password"
        autocomplete="new-password"
        placeholder={user && user === before.User ? 'As it is' : ''}
        required={user !== '' && user !== before.User}
        bind:value={form.password}
      />
    </Field>
  </div>
  <Field label="Only for teammates" hint="They log in with their token, or by single sign-on." inline>
    <input type="checkbox" bind:checked={form.teamOnly} />
  </Field>
  {#if form.teamOnly}
    <div class="columns" style:--column="140px">
      <Field label="Roles or policies"><input placeholder="All who see the app" {...verbatim} bind:value={form.roles} /></Field>
      <Field label="Open paths"><input placeholder="/webhooks" {...verbatim} bind:value={form.open} /></Field>
    </div>
  {/if}
  <Field label="Compress its answers" inline><input type="checkbox" bind:checked={form.Compress} /></Field>
</Action>
