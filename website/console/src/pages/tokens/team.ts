// The ready-made roles of teammates, and the links with which they log in.
import type { Policy, Token } from '../../api/access';
import { get, path, put } from '../../api/client';
import { sharedAddress } from '../../lib/address';
import { toasts } from '../../lib/toasts.svelte';

export const roles = {
  viewer: 'Sees apps, their logs and the machines. Changes nothing, and reads no secret.',
  developer: 'Deploys, changes and restores apps, opens shells and reads secrets. Cannot change machines or access.',
  agent: 'For a coding agent. Deploys, changes and forks apps. Reads no secret, and may do nothing that cannot be undone.',
  administrator: 'May do everything, also add and remove people.',
};

export const lifetimes = {
  '1h': 'In an hour',
  '8h': 'In 8 hours',
  '24h': 'In a day',
  '168h': 'In a week',
  '720h': 'In 30 days',
  '2160h': 'In 90 days',
  '8760h': 'In a year',
  '': 'Never',
};

const rules = {
  viewer: (namespace: string) => `namespace "${namespace}" {
  policy       = "read"
  capabilities = ["read-logs"]
}
node { policy = "read" }
`,
  developer: (namespace: string) => `namespace "${namespace}" {
  policy       = "write"
  capabilities = ["host-volume-delete"]
  variables {
    path "*" { capabilities = ["list", "read", "write", "destroy"] }
  }
}
host_volume "*" { policy = "write" }
node { policy = "read" }
`,
  agent: (namespace: string) => `namespace "${namespace}" {
  policy       = "read"
  capabilities = ["submit-job", "read-logs", "host-volume-create", "undoable-only"]
  variables {
    path "*" { capabilities = ["list", "write", "destroy"] }
  }
}
host_volume "*" { policy = "write" }
node { policy = "read" }
`,
};

/** rightsOf makes a role's policy when it is first needed. It leaves one alone that somebody has edited. */
export async function rightsOf(role: keyof typeof roles, namespace: string): Promise<Pick<Token, 'Type' | 'Policies'>> {
  if (role === 'administrator') {
    return { Type: 'management', Policies: null };
  }
  const policies = await get<Policy[]>('/v1/acl/policies');
  const usual = namespace === '*' ? `team-${role}` : `team-${role}-${namespace}`;
  let Name = usual;
  // Applying an earlier team's policy again would let that team in.
  for (let n = 2; policies.some((policy) => policy.Name === Name && policy.Former); n++) {
    Name = `${usual}-${n}`;
  }
  const Rules = rules[role](namespace);
  const address = path`/v1/acl/policy/${Name}`;
  if (!policies.some((policy) => policy.Name === Name)) {
    await put(address, { Name, Description: roles[role], Rules });
  } else if ((await get<Policy>(address)).Rules !== Rules) {
    toasts.warn(`The policy ${Name} differs from the ready-made role. Read it under Policies before you send the link.`);
  }
  return { Type: 'client', Policies: [Name] };
}

/** invitation has its code after the #, which browsers send to no server. */
export async function invitation({ AccessorID }: Token): Promise<string> {
  const address = await sharedAddress();
  const { OneTimeSecretID } = await put<{ OneTimeSecretID: string }>(path`/v1/acl/invitation/${AccessorID}`);
  return `${address}/ui/#invitation=${OneTimeSecretID}`;
}
