/* `synod apply --ssh`: installs the hosts' folders, before and after the rounds. */
#ifndef SYNOD_DEPLOY_APPLY_ROLLOUT_H
#define SYNOD_DEPLOY_APPLY_ROLLOUT_H

#include "deploy/apply/apply.h"

/* Does not visit the members in `done`, by index in the description. Ends as rounds_run does. */
enum exit_code rollout_run(struct apply *apply, member_set done);

#endif
