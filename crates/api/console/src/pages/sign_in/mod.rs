//! Signing in and out, and the page of one's own account.

mod account;
mod forms;
mod provider;

use crate::files::embed;
use crate::routes::{Audience, FormAction, MenuSection, Route};

#[rustfmt::skip]
pub(super) static SECTION: MenuSection = MenuSection {
    name: "sign_in",
    routes: &[
        Route::page("/", "Home", Audience::Anyone, |visit| Box::pin(forms::home(visit)), &[]),
        Route::page("/sign-in", "SignIn", Audience::Anyone, |visit| Box::pin(forms::show(visit)), &[
            FormAction::new("SignInWithKey", "", |visit| Box::pin(forms::with_key(visit))),
            FormAction::new("SignInWithPassword", "", |visit| Box::pin(forms::with_password(visit))),
            FormAction::new("SignInWithLdap", "", |visit| Box::pin(forms::with_ldap(visit))),
        ]),
        Route::page("/sign-on", "StartSignOn", Audience::Anyone, |visit| Box::pin(provider::start(visit)), &[]),
        Route::page("/signed-on", "FinishSignOn", Audience::Anyone, |visit| Box::pin(provider::finish(visit)), &[]),
        Route::page("/account", "Account", Audience::SignedIn, |visit| Box::pin(account::show(visit)), &[
            FormAction::new("ChangePassword", "Your password was changed.", |visit| Box::pin(account::change_password(visit))),
            FormAction::new("SignOut", "You are signed out.", |visit| Box::pin(account::sign_out(visit))),
        ]),
    ],
    files: embed!["templates/sign_in/sign_in.html", "templates/sign_in/account.html", "assets/sign-in.css"],
};
