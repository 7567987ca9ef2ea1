// Asks the server what the user may do, so that nothing else is offered.
import { useQuery } from "@tanstack/react-query";
import { request } from "./client";

const REVIEW_LIFETIME_MS = 60_000;

export interface Permission {
  verb: string;
  /** The plural with its group, such as `deployments.apps`. */
  resource: string;
  subresource?: string;
  namespace?: string;
  name?: string;
}

export async function review(permission: Permission): Promise<boolean> {
  const [resource, ...group] = permission.resource.split(".");
  const answer = await request<{ status: { allowed: boolean } }>(
    "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
    {
      method: "POST",
      body: {
        apiVersion: "authorization.k8s.io/v1",
        kind: "SelfSubjectAccessReview",
        spec: { resourceAttributes: { ...permission, resource, group: group.join(".") } },
      },
    },
  );
  return answer.status.allowed;
}

/** Returns `undefined` until the server has answered, and `false` without a permission. */
export function useMay(permission: Permission | false | undefined): boolean | undefined {
  const { data } = useQuery({
    queryKey: ["permission", permission],
    queryFn: () => permission && review(permission),
    enabled: Boolean(permission),
    staleTime: REVIEW_LIFETIME_MS,
  });
  return permission ? data : false;
}
