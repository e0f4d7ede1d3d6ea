<script lang="ts">
  import { ShieldCheck } from 'lucide';
  import { put, url } from '../../api/client';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  interface Settings {
    Email: string;
    Directory: string;
    ModifyIndex: number;
  }

  const address = '/v1/operator/ingress/configuration';
  const settings = query<Settings>(() => address);
  let email = $state('');

  async function save(present: Settings): Promise<string> {
    const { Updated } = await put<{ Updated: boolean }>(url(address, { cas: present.ModifyIndex }), { ...present, Email: email });
    if (!Updated) {
      throw new Error('Somebody has changed these settings meanwhile. Cancel, and open them again.');
    }
    return email ? 'Certificates are now ordered for every public domain.' : 'No more certificates are ordered.';
  }
</script>

{#if settings.data}
  {const present = $derived(settings.data)}
  <Action
    label={present.Email ? 'Certificate settings' : 'Turn on certificates'}
    icon={ShieldCheck}
    opens="certificates"
    confirm="Save"
    onopen={() => (email = present.Email)}
    run={() => save(present)}
  >
    <p>
      Steppe obtains and renews a certificate for each domain from {present.Directory || 'Let’s Encrypt'}. The domain must point
      to a node whose ports 80 and 443 are open.
    </p>
    <Field label="E-mail address" hint={present.Email && 'Empty it to order no more certificates.'}>
      <input type="email" required={!present.Email} bind:value={email} />
    </Field>
    <p class="muted">Saving an address accepts the authority’s terms of service. The names in certificates are public.</p>
  </Action>
{/if}
