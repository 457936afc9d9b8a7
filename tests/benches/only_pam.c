/* The least that a login with a password can cost: a process that only calls PAM.
 * Usage: only_pam USER PASSWORD */
#include <security/pam_appl.h>
#include <stdlib.h>
#include <string.h>

static int answer(int n, const struct pam_message **prompts, struct pam_response **answers, void *password)
{
    *answers = calloc(n, sizeof **answers);
    for (int i = 0; i < n; i++)
        if (prompts[i]->msg_style == PAM_PROMPT_ECHO_OFF)
            (*answers)[i].resp = strdup(password);
    return PAM_SUCCESS;
}

int main(int argc, char **argv)
{
    pam_handle_t *pam;
    if (argc != 3 || pam_start("x2gobroker", argv[1], &(struct pam_conv){answer, argv[2]}, &pam) != PAM_SUCCESS)
        return 2;
    int result = pam_authenticate(pam, PAM_SILENT);
    if (result == PAM_SUCCESS)
        result = pam_acct_mgmt(pam, PAM_SILENT);
    pam_end(pam, result);
    return result != PAM_SUCCESS;
}
